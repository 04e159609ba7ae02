//! The printing macros of the standard library, replaced by ones that do not panic: see
//! [`host::print`].

macro_rules! print {
    ($($text:tt)*) => { host::print::out(format_args!($($text)*)) };
}

macro_rules! println {
    () => { host::print::out(format_args!("\n")) };
    ($($text:tt)*) => { host::print::out(format_args!("{}\n", format_args!($($text)*))) };
}

macro_rules! eprintln {
    () => { host::print::err(format_args!("\n")) };
    ($($text:tt)*) => { host::print::err(format_args!("{}\n", format_args!($($text)*))) };
}
