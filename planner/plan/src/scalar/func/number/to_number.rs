//! `to_char` of numbers and `to_number`: templates such as `FM999,990.00`.

use super::numeric::steps;
use crate::effort::effort;
use crate::scalar::func::time::to_char::ordinal_ending;
use crate::scalar::func::{EvalResult, FuncDef};
use layout::{Item, Layout, Sign};
use repr::numeric::Precision;
use repr::{Datum, Decimal, Level, Numeric, NumericError, RowArena, SqlError, SqlState};

mod layout;

/// Which release's results are wanted. Stored plans may name the functions of older ones.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rules {
    /// As `Level1`, with at most 38 digits.
    Level0,
    /// No escapes in templates; floats are written like numerics; NaN and the infinities are not
    /// aligned.
    Level1,
    Current,
}

impl Rules {
    fn precision(self) -> Precision {
        match self {
            Rules::Level0 => Precision::Compact,
            Rules::Level1 | Rules::Current => Precision::Full,
        }
    }
}

pub(crate) static TABLE: &[FuncDef] = &[
    FuncDef::fallible("int4_by_template", |_, _, a, arena| {
        let value = i64::from(a[0].unwrap_int32());
        write(value.into(), a[1].unwrap_str(), Rules::Current, arena)
    })
    .corrects("to_char_int4", Level(2)),
    FuncDef::fallible("int8_by_template", |_, _, a, arena| {
        let value = a[0].unwrap_int64();
        write(value.into(), a[1].unwrap_str(), Rules::Current, arena)
    })
    .corrects("to_char_int8", Level(2)),
    FuncDef::fallible("float4_by_template", |_, _, a, arena| {
        let value = f64::from(a[0].unwrap_float32());
        write_float(value, f32::DIGITS, a[1].unwrap_str(), arena)
    })
    .corrects("to_char_float4", Level(2)),
    FuncDef::fallible("float8_by_template", |_, _, a, arena| {
        write_float(a[0].unwrap_float64(), f64::DIGITS, a[1].unwrap_str(), arena)
    })
    .corrects("to_char_float8", Level(2)),
    FuncDef::fallible("decimal_by_template", |_, _, a, arena| {
        write(a[0].to_decimal(), a[1].unwrap_str(), Rules::Current, arena)
    })
    .corrects("to_char_decimal", Level(2)),
    FuncDef::fallible("to_char_int4", |_, _, a, arena| {
        let value = i64::from(a[0].unwrap_int32());
        write(value.into(), a[1].unwrap_str(), Rules::Level1, arena)
    })
    .corrects("int4_to_char", Level(1)),
    FuncDef::fallible("to_char_int8", |_, _, a, arena| {
        let value = a[0].unwrap_int64();
        write(value.into(), a[1].unwrap_str(), Rules::Level1, arena)
    })
    .corrects("int8_to_char", Level(1)),
    FuncDef::fallible("to_char_float4", |_, _, a, arena| {
        let value = Decimal::from_f32(a[0].unwrap_float32());
        write(value, a[1].unwrap_str(), Rules::Level1, arena)
    })
    .corrects("float4_to_char", Level(1)),
    FuncDef::fallible("to_char_float8", |_, _, a, arena| {
        let value = Decimal::from_f64(a[0].unwrap_float64());
        write(value, a[1].unwrap_str(), Rules::Level1, arena)
    })
    .corrects("float8_to_char", Level(1)),
    FuncDef::fallible("to_char_decimal", |_, _, a, arena| {
        write(a[0].to_decimal(), a[1].unwrap_str(), Rules::Level1, arena)
    })
    .corrects("numeric_to_char", Level(1)),
    FuncDef::fallible("to_number_decimal", |_, _, a, arena| to_number(a, arena))
        .nullable()
        .corrects("numeric_to_number", Level(1)),
    // The same with at most 38 digits, those included that the template adds.
    FuncDef::fallible("int4_to_char", |_, _, a, arena| {
        let value = i64::from(a[0].unwrap_int32());
        write(value.into(), a[1].unwrap_str(), Rules::Level0, arena)
    }),
    FuncDef::fallible("int8_to_char", |_, _, a, arena| {
        let value = a[0].unwrap_int64();
        write(value.into(), a[1].unwrap_str(), Rules::Level0, arena)
    }),
    FuncDef::fallible("float4_to_char", |_, _, a, arena| {
        let value = Numeric::from_f32(a[0].unwrap_float32())?;
        write(value.into(), a[1].unwrap_str(), Rules::Level0, arena)
    }),
    FuncDef::fallible("float8_to_char", |_, _, a, arena| {
        let value = Numeric::from_f64(a[0].unwrap_float64())?;
        write(value.into(), a[1].unwrap_str(), Rules::Level0, arena)
    }),
    FuncDef::fallible("numeric_to_char", |_, _, a, arena| {
        let value = a[0].compact_numeric()?;
        write(value.into(), a[1].unwrap_str(), Rules::Level0, arena)
    }),
    FuncDef::fallible("numeric_to_number", |_, _, a, arena| {
        match to_number(a, arena)? {
            Datum::Decimal(_) => Err(invalid_number(a[0].unwrap_str())),
            datum => Ok(datum),
        }
    })
    .nullable(),
];

fn write<'a>(value: Decimal, template: &str, rules: Rules, arena: &'a RowArena) -> EvalResult<'a> {
    let layout = Layout::parse(template, rules)?;
    let text = text_of(&value, false, &layout, rules)?;
    Ok(Datum::String(arena.push_string(text)))
}

/// The exact value of a float is rounded, and has no more places after the point than make
/// `significant` digits.
fn write_float<'a>(
    value: f64,
    significant: u32,
    template: &str,
    arena: &'a RowArena,
) -> EvalResult<'a> {
    /// No float has more digits.
    const DIGITS_MAX: usize = 800;
    let mut layout = Layout::parse(template, Rules::Current)?;
    let shift = i32::try_from(layout.shift).unwrap_or(i32::MAX);
    let value = value * 10f64.powi(shift);
    layout.pre += std::mem::take(&mut layout.shift) as usize;
    let text = if layout.exponent {
        format!("{value:.*e}", layout.post.min(DIGITS_MAX))
    } else if layout.roman {
        format!("{value:.0}")
    } else {
        let whole = if value.is_infinite() {
            "Infinity".len()
        } else {
            format!("{:.0}", value.abs()).len()
        };
        let places = (significant as usize).saturating_sub(whole);
        layout.post = layout.post.min(places);
        format!("{value:.*}", layout.post)
    };
    let rounded = if value.is_finite() {
        Decimal::parse(&text).map_err(|_| NumericError::Overflow)?
    } else {
        Decimal::from_f64(value)
    };
    let text = text_of(&rounded, text.starts_with('-'), &layout, Rules::Current)?;
    Ok(Datum::String(arena.push_string(text)))
}

/// `keeps_minus`: the number has a minus sign even if it is zero.
fn text_of(
    value: &Decimal,
    keeps_minus: bool,
    layout: &Layout,
    rules: Rules,
) -> Result<String, SqlError> {
    effort(steps::digits(value))?;
    let is_plain_nan = value.is_nan() && !layout.roman && !layout.exponent;
    let text = if rules != Rules::Current && is_plain_nan && layout.pre >= "NaN".len() {
        " NaN".to_owned()
    } else if layout.roman {
        roman(value, layout.compact)
    } else if layout.exponent {
        exponential(value, layout, rules)?
    } else {
        Writer::new(value, keeps_minus, layout, rules)?.write()
    };
    crate::scalar::func::text::check_length(text.len())?;
    Ok(text)
}

/// The digits before and after the point of the absolute value.
fn digits(value: &Decimal) -> (String, String) {
    let text = value.abs().to_string();
    match text.split_once('.') {
        Some((whole, fraction)) => (whole.to_owned(), fraction.to_owned()),
        None => (text, String::new()),
    }
}

/// The width of the longest Roman number, MMMDCCCLXXXVIII.
const ROMAN_WIDTH: usize = 15;

fn roman(value: &Decimal, compact: bool) -> String {
    const PARTS: &[(i64, &str)] = &[
        (1000, "M"),
        (900, "CM"),
        (500, "D"),
        (400, "CD"),
        (100, "C"),
        (90, "XC"),
        (50, "L"),
        (40, "XL"),
        (10, "X"),
        (9, "IX"),
        (5, "V"),
        (4, "IV"),
        (1, "I"),
    ];
    let whole = value.to_whole().to_i64();
    let Some(mut rest) = whole.ok().filter(|n| (1..4000).contains(n)) else {
        return "#".repeat(ROMAN_WIDTH);
    };
    let mut text = String::new();
    for (part, letters) in PARTS {
        while rest >= *part {
            text.push_str(letters);
            rest -= part;
        }
    }
    if compact {
        text
    } else {
        format!("{text:>ROMAN_WIDTH$}")
    }
}

/// `9.99EEEE`: one digit, the point, and a power of ten.
fn exponential(value: &Decimal, layout: &Layout, rules: Rules) -> Result<String, SqlError> {
    if rules == Rules::Current && !value.is_finite() {
        let (whole, fraction) = ("#".repeat(layout.pre), "#".repeat(layout.post));
        return Ok(format!(" {whole}.{fraction}####"));
    }
    let precision = rules.precision();
    let sign = if value.is_negative() {
        "-"
    } else if layout.compact {
        ""
    } else {
        " "
    };
    if !value.is_finite() {
        return Ok(format!("{sign}#.{}####", "#".repeat(layout.post)));
    }
    let (whole, fraction) = digits(value);
    // The power of the first digit that is not zero.
    let power = match whole.trim_start_matches('0').len() {
        0 => match fraction.find(|c| c != '0') {
            Some(at) => -(at as i32) - 1,
            None => 0,
        },
        length => length as i32 - 1,
    };
    let magnitude = value.abs();
    let scaled = |power: i32| precision.check(magnitude.shifted(power, layout.post as u32)?);
    let mut mantissa = scaled(power)?;
    let mut power = power;
    if mantissa >= Decimal::from(10) {
        power += 1;
        mantissa = scaled(power)?;
    }
    let exponent_sign = if power < 0 { '-' } else { '+' };
    Ok(format!(
        "{sign}{mantissa}e{exponent_sign}{:02}",
        power.abs()
    ))
}

/// Writes a number into a layout. Positions are those of the digits, from the left.
struct Writer<'l> {
    layout: &'l Layout,
    rules: Rules,
    negative: bool,
    /// One per position before the point; shorter numbers are aligned to the right.
    whole: Vec<char>,
    /// How many positions before the point have no digit of the number.
    missing: usize,
    fraction: Vec<char>,
    /// How many digits after the point are written: all, or with `FM` those that matter.
    fraction_shown: usize,
    /// The number is below one and no `0` asks for its zero before the point.
    hides_zero: bool,
    /// The number has more digits than the layout has positions; hash signs are written.
    overflows: bool,
    sign_written: bool,
    digit_written: bool,
    out: String,
}

impl<'l> Writer<'l> {
    fn new(
        value: &Decimal,
        keeps_minus: bool,
        layout: &'l Layout,
        rules: Rules,
    ) -> Result<Writer<'l>, SqlError> {
        let precision = rules.precision();
        // `V` multiplies by a power of ten.
        let power = Decimal::parse(&format!("1e{}", layout.shift));
        let shifted = value.checked_mul(&power.map_err(|_| NumericError::Overflow)?)?;
        let rounded = precision.check(precision.check(shifted)?.round(layout.post as i32)?)?;
        let positions = layout.pre + layout.shift as usize;
        let (whole, fraction) = match rounded.is_finite() {
            true => digits(&rounded),
            false if rules == Rules::Current => (rounded.abs().to_string(), String::new()),
            // Neither NaN nor an infinity has digits.
            false => ("#".repeat(positions + 1), "#".repeat(layout.post)),
        };
        let overflows = whole.len() > positions;
        let (whole, fraction) = if overflows {
            ("#".repeat(positions), "#".repeat(layout.post))
        } else {
            (whole, fraction)
        };
        let hides_zero = whole == "0" && layout.post > 0 && layout.first_zero.is_none();
        let is_negative = keeps_minus || value.is_negative();
        let relevant = fraction
            .trim_end_matches('0')
            .len()
            .max(layout.fraction_kept);
        Ok(Writer {
            layout,
            rules,
            negative: keeps_minus || rounded.is_negative(),
            missing: positions - whole.len(),
            whole: whole.chars().collect(),
            fraction_shown: if layout.compact {
                relevant.min(fraction.len())
            } else {
                fraction.len()
            },
            fraction: fraction.chars().collect(),
            hides_zero,
            overflows,
            sign_written: layout.sign == Sign::HoistScope
                || (layout.compact && !is_negative && layout.sign == Sign::Floating),
            digit_written: false,
            out: String::new(),
        })
    }

    fn write(mut self) -> String {
        let (mut position, mut after_point) = (0, 0);
        let (mut in_fraction, mut has_ended) = (false, false);
        for item in &self.layout.items {
            match item {
                Item::Char(c) => self.out.push(*c),
                Item::Digit | Item::Zero if in_fraction => {
                    if after_point < self.fraction_shown {
                        let digit = self.fraction[after_point];
                        self.digit(digit);
                    }
                    after_point += 1;
                }
                Item::Digit | Item::Zero => {
                    self.whole_digit(position);
                    position += 1;
                }
                Item::Point => {
                    in_fraction = true;
                    // A point with nothing after it is only written behind hash signs.
                    if !self.fraction.is_empty() || self.overflows {
                        self.leading_sign();
                        self.out.push('.');
                    }
                }
                Item::Group if self.digit_written => self.out.push(','),
                Item::Group | Item::Currency => self.blank(),
                Item::Minus if self.negative => self.out.push('-'),
                Item::Plus if !self.negative => self.out.push('+'),
                Item::Minus | Item::Plus => self.blank(),
                Item::Sign => self.out.push(if self.negative { '-' } else { '+' }),
                Item::Ordinal(case) => {
                    if !self.negative && !in_fraction && !self.overflows {
                        let ending = ordinal_ending(&self.out, *case);
                        self.out.push_str(ending);
                    }
                }
            }
            let ended =
                position == self.missing + self.whole.len() && after_point == self.layout.post;
            if ended && !has_ended && matches!(item, Item::Digit | Item::Zero | Item::Point) {
                self.trailing_sign();
                has_ended = self.rules == Rules::Current;
            }
        }
        self.out
    }

    fn whole_digit(&mut self, position: usize) {
        if position >= self.missing {
            if !self.hides_zero {
                let digit = self.whole[position - self.missing];
                self.digit(digit);
            } else if self.layout.compact && self.fraction_shown == 0 {
                // A zero without anything after the point needs a digit.
                self.digit('0');
            } else {
                self.blank();
            }
        } else if self
            .layout
            .first_zero
            .is_some_and(|first| first <= position)
        {
            self.digit('0');
        } else {
            self.blank();
        }
    }

    fn digit(&mut self, digit: char) {
        self.leading_sign();
        self.out.push(digit);
        self.digit_written = true;
    }

    fn blank(&mut self) {
        if !self.layout.compact {
            self.out.push(' ');
        }
    }

    /// The sign in front of the first digit.
    fn leading_sign(&mut self) {
        if std::mem::replace(&mut self.sign_written, true) {
            return;
        }
        match (self.layout.sign, self.negative) {
            (Sign::Floating, true) | (Sign::Leading, true) => self.out.push('-'),
            (Sign::Floating, false) => self.blank(),
            (Sign::Leading, false) => self.out.push('+'),
            (Sign::Angled, true) => self.out.push('<'),
            (Sign::Angled, false) => self.blank(),
            (Sign::Trailing, _) | (Sign::HoistScope, _) => {}
        }
    }

    /// The sign behind the last digit.
    fn trailing_sign(&mut self) {
        match (self.layout.sign, self.negative) {
            (Sign::Trailing, true) => self.out.push('-'),
            (Sign::Trailing, false) => self.out.push('+'),
            (Sign::Angled, true) => self.out.push('>'),
            (Sign::Angled, false) => self.blank(),
            (Sign::Floating | Sign::Leading | Sign::HoistScope, _) => {}
        }
    }
}

/// Reads a number that is written as the template says; separators and other characters are
/// skipped.
fn to_number<'a>(a: &[Datum<'a>], arena: &'a RowArena) -> EvalResult<'a> {
    let template = a[1].unwrap_str();
    if template.is_empty() {
        return Ok(Datum::Null);
    }
    let layout = Layout::parse(template, Rules::Level1)?;
    if layout.roman || layout.exponent {
        let name = if layout.roman { "RN" } else { "EEEE" };
        return Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("\"{name}\" not supported for input"),
        ));
    }
    let mut text = a[0].unwrap_str().trim_start();
    let mut number = String::new();
    let mut negative = false;
    for item in &layout.items {
        // A sign is taken wherever it stands.
        if let Some(rest) = text.strip_prefix(['-', '<']) {
            (negative, text) = (true, rest);
        } else if let Some(rest) = text.strip_prefix('+') {
            text = rest;
        }
        match item {
            Item::Digit | Item::Zero => {
                if let Some(digit) = text.chars().next().filter(char::is_ascii_digit) {
                    number.push(digit);
                    text = &text[1..];
                } else if let Some(other) = text.chars().next() {
                    // Anything else takes the position of a digit.
                    if other == '.' && !number.contains('.') && layout.items.contains(&Item::Point)
                    {
                        number.push('.');
                    }
                    text = &text[other.len_utf8()..];
                }
            }
            Item::Point => {
                if let Some(rest) = text.strip_prefix('.').filter(|_| !number.contains('.')) {
                    number.push('.');
                    text = rest;
                }
            }
            Item::Group => text = text.strip_prefix(',').unwrap_or(text),
            Item::Currency => text = text.strip_prefix('$').unwrap_or(text),
            Item::Char(c) => text = text.strip_prefix(*c).unwrap_or(text),
            Item::Minus | Item::Plus | Item::Sign | Item::Ordinal(_) => {}
        }
    }
    negative |= text.trim_start().starts_with('-');
    if number.is_empty() || number == "." {
        return Err(invalid_number(a[0].unwrap_str()));
    }
    let parsed = Decimal::parse(&number).map_err(|_| invalid_number(a[0].unwrap_str()))?;
    Ok(if negative { parsed.neg() } else { parsed }.to_datum(arena))
}

fn invalid_number(text: &str) -> SqlError {
    SqlError::new(
        SqlState::INVALID_TEXT_REPRESENTATION,
        format!("invalid input syntax for type numeric: \"{text}\""),
    )
}
