//! Memory of the machine and of this process.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "macos")]
mod macos;

#[cfg(target_os = "linux")]
pub use linux::Memory;
#[cfg(target_os = "macos")]
pub use macos::Memory;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_machine_reports_all_figures() {
        let memory = Memory::of_this_machine();
        let total = memory.total_bytes().unwrap();
        assert!((1 << 20..total).contains(&memory.resident_bytes().unwrap()));
        assert!((1..=total).contains(&memory.available_bytes().unwrap()));
    }
}
