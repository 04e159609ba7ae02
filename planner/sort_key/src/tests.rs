use repr::json::{JSON_DEPTH_MAX, parse_jsonb};
use repr::time::USECS_PER_DAY;
use repr::{
    ArrayDim, Date, Datum, Decimal, EnumValue, Inet, Interval, PgTimestamp, Row, RowArena,
    RowPacker, Time, TimeTz, Uuid,
};

/// These bytes are on disk: a failure here is a change of the format.
#[test]
fn bytes_are_stable() {
    let arena = &RowArena::new();
    let inet = |is_v6, address, bits| Inet::new(is_v6, address, bits).unwrap();
    for (datum, expected) in [
        (Datum::FALSE, "01"),
        (Datum::TRUE, "02"),
        (Datum::Int16(i16::MIN), "03 8000"),
        (Datum::Int32(-2), "0c fe"),
        (Datum::Int32(-1), "0d"),
        (Datum::Int32(0), "0e"),
        (Datum::Int32(256), "10 0100"),
        (Datum::Int64(i64::MAX), "24 7fffffffffffffff"),
        (Datum::Float32(-1.0), "25 407fffff"),
        (Datum::Float32(f32::NAN), "25 ffffffff"),
        (Datum::Float64(-0.0), "26 8000000000000000"),
        (Datum::Float64(f64::NAN), "26 ffffffffffffffff"),
        (numeric("-Infinity", arena), "27"),
        (numeric("-12.3", arena), "28 7efd e6c3"),
        (numeric("0.00", arena), "29"),
        (numeric("12.300", arena), "2a 8102 193c"),
        (numeric("1e-16383", arena), "2a 7dc002 14"),
        (numeric("1e300", arena), "2a 82012d 14"),
        (numeric("Infinity", arena), "2b"),
        (numeric("NaN", arena), "2c"),
        (Datum::String("aé"), "2d 61 c3a9 00"),
        (Datum::Bytes(&[0, 1, 2, 255]), "2e 0101 0102 02 ff 00"),
        (Datum::Date(Date(1)), "35 01"),
        (Datum::Time(Time(1)), "43 01"),
        (Datum::Timestamp(PgTimestamp(1)), "55 01"),
        (Datum::TimestampTz(PgTimestamp(1)), "67 01"),
        (Interval::new(1, 2, 3).into(), "6f 8120 8103"),
        (Uuid([7; 16]).into(), "70 07070707070707070707070707070707"),
        (Datum::Oid(u32::MAX), "75 ffffffff"),
        (Datum::MzTimestamp(1), "77 01"),
        (array(&[], &[], arena), "7f 00 00"),
        (
            array(&[ArrayDim::new(2)], &[Datum::TRUE, Datum::Null], arena),
            "7f 02 fe 00 01 8102 8101",
        ),
        (record(&[Datum::TRUE, Datum::Null], arena), "80 02 fe 00"),
        (jsonb("[]", arena), "81 00"),
        (
            jsonb(r#"{"a":[null,"",0,false,true,[]]}"#, arena),
            "81 2101 026100 1106 01 0200 0329 04 05 10",
        ),
        (enumeration(&[1, 5], b'a', arena), "82 0102 05 00"),
        (
            Datum::Inet(inet(false, 0x0a00_0001, 8)),
            "83 0a000000 08 0a000001 00",
        ),
        (
            Datum::Inet(inet(true, 1, 128).network()),
            "84 00000000000000000000000000000001 80 00000000000000000000000000000001 01",
        ),
        (timetz(1_000_005, 1), "85 8105 7f"),
        (Datum::Citext("AÉ"), "86 61 c3a9 00"),
        (Datum::Null, "fe"),
    ] {
        let hex: String = encode(datum).iter().map(|b| format!("{b:02x}")).collect();
        assert_eq!(hex, expected.replace(' ', ""), "{datum:?}");
    }
}

#[test]
fn encodings_keep_the_order_and_are_prefix_free() {
    for seed in 1..=3 {
        println!("seed {seed}; replay with: cargo test -p sort_key");
        let arena = &RowArena::new();
        let mut generator = Generator { state: seed, arena };
        let mut datums = boundaries(arena);
        for _ in 0..1000 {
            datums.extend(generator.scalars());
            datums.push(generator.container(2));
            datums.push(jsonb(&generator.json(2), arena));
        }
        let mut keys: Vec<_> = datums.iter().map(|d| (encode(*d), *d)).collect();
        keys.sort_by(|a, b| a.0.cmp(&b.0));
        // Neighbours cover all pairs if `Datum::cmp` is transitive. The random pairs check that.
        for (index, (a_key, a)) in keys.iter().enumerate() {
            assert_ne!(a_key[0], 0xFF, "{a:?}");
            for distance in [1, generator.below(200), generator.below(keys.len())] {
                let (b_key, b) = &keys[(index + distance) % keys.len()];
                assert_eq!(a_key.cmp(b_key), a.cmp(b), "{a:?} and {b:?}");
                assert_eq!(b_key.starts_with(a_key), a == b, "{a:?} and {b:?}");
            }
        }
    }
}

#[test]
fn decodable_datums_are_restored_and_all_others_are_refused() {
    let arena = &RowArena::new();
    let mut generator = Generator { state: 1, arena };
    let mut datums = boundaries(arena);
    for _ in 0..1000 {
        datums.extend(generator.scalars());
        datums.push(generator.container(1));
    }
    for datum in datums {
        let key = [encode(datum), vec![0xAB]].concat();
        let mut packer = RowPacker::new();
        let rest = crate::unpack_first(&key, &mut packer);
        if crate::is_decodable(datum) {
            assert_eq!(rest, Some(&[0xAB][..]), "{datum:?}");
            assert_eq!(packer.finish_row(), Row::pack([datum]));
            let cut_short = &key[..key.len() - 2];
            assert_eq!(crate::unpack_first(cut_short, &mut packer), None);
        } else {
            assert_eq!(rest, None, "{datum:?}");
        }
        assert!(packer.is_empty(), "{datum:?}");
    }
}

#[test]
fn deepest_jsonb_fits_the_stack() {
    let text = "[".repeat(JSON_DEPTH_MAX) + &"]".repeat(JSON_DEPTH_MAX);
    let key = encode(jsonb(&text, &RowArena::new()));
    assert_eq!(key.len(), 2 * JSON_DEPTH_MAX);
}

fn encode(datum: Datum<'_>) -> Vec<u8> {
    let mut out = vec![0xAA];
    crate::push(datum, &mut out);
    assert_eq!(out.remove(0), 0xAA, "an earlier column changed");
    out
}

/// Special values, and the neighbours of all powers of two.
fn boundaries(arena: &RowArena) -> Vec<Datum<'_>> {
    let mut datums = vec![Datum::Null, Datum::FALSE, Datum::TRUE];
    for text in ["NaN", "Infinity", "-Infinity", "1e-16383", "-1e-16383"] {
        datums.push(numeric(text, arena));
    }
    for v in [0.0, 1.0, f64::MAX, f64::INFINITY, f64::NAN] {
        datums.extend([v, -v].map(Datum::Float64));
        datums.extend([v as f32, -v as f32].map(Datum::Float32));
    }
    for power in (0..127).map(|shift| 1i128 << shift) {
        for v in [-power - 1, -power, 1 - power, power - 1, power, power + 1] {
            datums.extend([
                Datum::Int16(v as i16),
                Datum::Int32(v as i32),
                Datum::Int64(v as i64),
                Datum::Float32(f32::from_bits(v as u32)),
                Datum::Float64(f64::from_bits(v as u64)),
                Datum::Date(Date(v as i32)),
                Datum::Time(Time(v as i64)),
                Datum::Timestamp(PgTimestamp(v as i64)),
                Datum::TimestampTz(PgTimestamp(v as i64)),
                Datum::Uuid(Uuid(v.to_be_bytes())),
                Datum::Oid(v as u32),
                Datum::MzTimestamp(v as u64),
                numeric(&v.to_string(), arena),
                numeric(&format!("{v}.{:040}", 0), arena),
            ]);
        }
    }
    datums
}

/// Draws from small sets, so that equal values and common prefixes are frequent.
struct Generator<'a> {
    state: u64,
    arena: &'a RowArena,
}

impl<'a> Generator<'a> {
    fn below(&mut self, bound: usize) -> usize {
        self.state = self
            .state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.state >> 33) as usize % bound
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    fn several<T: Copy>(&mut self, choices: &[T]) -> Vec<T> {
        (0..self.below(4)).map(|_| self.pick(choices)).collect()
    }

    fn scalars(&mut self) -> [Datum<'a>; 8] {
        let arena = self.arena;
        let text = self.several(&["\0", "\x01", "a", "A", "İ", "Σ", "ς", "k", "\u{212a}"]);
        let text = arena.push_string(text.concat());
        let bytes = arena.push_vec(self.several(&[0, 1, 2, 254, 255]));
        let interval = Interval::new(
            self.pick(&[i32::MIN, -1, 0, 1, i32::MAX]),
            self.pick(&[i32::MIN, -30, -1, 0, 1, 30, i32::MAX]),
            self.pick(&[i64::MIN, -USECS_PER_DAY, -1, 0, 1, USECS_PER_DAY, i64::MAX]),
        );
        let micros = self.pick(&[0, 1, 1_000_000, 2_000_000, USECS_PER_DAY]);
        [
            Datum::String(text),
            Datum::Citext(text),
            Datum::Bytes(bytes),
            Datum::Interval(interval),
            enumeration(&[bytes, &[1]].concat(), self.pick(b"ab"), arena),
            timetz(micros, self.pick(&[-57_599, -1, 0, 1, 57_599])),
            self.numeric(),
            self.inet(),
        ]
    }

    fn numeric(&mut self) -> Datum<'a> {
        let runs = ["0", "1", "9", "0000000000000000000", "9999999999999999999"];
        let whole = self.several(&runs).concat();
        let fraction = self.several(&runs).concat();
        let sign = self.pick(&["", "-"]);
        let exponent = self.pick(&[-257, -1, 0, 0, 1, 254]);
        numeric(&format!("{sign}0{whole}.{fraction}e{exponent}"), self.arena)
    }

    fn inet(&mut self) -> Datum<'a> {
        let width = self.pick(&[32u8, 128]);
        let address = self.pick(&[0, 1, 256, 1 << (width - 1), u128::MAX >> (128 - width)]);
        let prefix_bits = self.pick(&[0, 1, 24, width - 1, width]);
        let inet = Inet::new(width == 128, address, prefix_bits).unwrap();
        Datum::Inet(self.pick(&[inet, inet.network()]))
    }

    fn container(&mut self, depth: usize) -> Datum<'a> {
        let lengths = self.several(&[1, 2]);
        let count = lengths.iter().copied().reduce(|a, b| a * b).unwrap_or(0);
        let elements: Vec<_> = (0..count).map(|_| self.element(depth)).collect();
        if self.below(4) == 0 {
            return record(&elements, self.arena);
        }
        let dim = |length| ArrayDim {
            lower_bound: self.pick(&[i32::MIN, 0, 1]),
            length,
        };
        let dims: Vec<_> = lengths.into_iter().map(dim).collect();
        array(&dims, &elements, self.arena)
    }

    fn element(&mut self, depth: usize) -> Datum<'a> {
        match self.below(8) {
            0 if depth > 0 => self.container(depth - 1),
            1 => {
                let scalars = self.scalars();
                self.pick(&scalars)
            }
            _ => self.pick(&[Datum::FALSE, Datum::Null]),
        }
    }

    fn json(&mut self, depth: usize) -> String {
        let strings = [r#""""#, r#""\u0001""#, r#""a""#, r#""aa""#, r#""b""#];
        let others = ["null", "true", "false", "-1", "1", "1.00", "1e50"];
        let keys = self.several(&strings).into_iter();
        match self.below(4) {
            0 if depth > 0 => {
                let elements: Vec<_> = keys.map(|_| self.json(depth - 1)).collect();
                format!("[{}]", elements.join(","))
            }
            1 if depth > 0 => {
                let members = keys.map(|key| format!("{key}:{}", self.json(depth - 1)));
                format!("{{{}}}", members.collect::<Vec<_>>().join(","))
            }
            2 => self.pick(&strings).to_owned(),
            _ => self.pick(&others).to_owned(),
        }
    }
}

fn numeric<'a>(text: &str, arena: &'a RowArena) -> Datum<'a> {
    Decimal::parse(text).expect(text).to_datum(arena)
}

fn jsonb<'a>(text: &str, arena: &'a RowArena) -> Datum<'a> {
    parse_jsonb(text, arena).expect(text)
}

fn array<'a>(dims: &[ArrayDim], elements: &[Datum<'_>], arena: &'a RowArena) -> Datum<'a> {
    arena.make_datum(|packer| packer.push_array(dims, elements))
}

fn record<'a>(fields: &[Datum<'_>], arena: &'a RowArena) -> Datum<'a> {
    arena.make_datum(|packer| packer.push_record(fields.iter().copied()))
}

fn enumeration<'a>(key: &[u8], label: u8, arena: &'a RowArena) -> Datum<'a> {
    let value = EnumValue::try_from([&[key.len() as u8], key, &[label]].concat()).unwrap();
    arena.copy_datum(Datum::Enum(value.get()))
}

fn timetz(micros: i64, east_secs: i32) -> Datum<'static> {
    Datum::TimeTz(TimeTz::new(Time(micros), east_secs).unwrap())
}
