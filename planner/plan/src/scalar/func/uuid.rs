//! Making UUIDs: `gen_random_uuid()` and the functions of the extension uuid-ossp.

use super::{EvalResult, FuncDef};
use md5::{Digest, Md5};
use repr::{Datum, Level, Uuid};
use sha1::Sha1;

pub(super) static TABLE: &[FuncDef] = &[
    // Two results of random() make one.
    FuncDef::strict("uuid_of_random", |_, _, a, _| {
        let mut bytes = [0; 16];
        for (half, number) in bytes.as_chunks_mut::<8>().0.iter_mut().zip(a) {
            half.copy_from_slice(&spread(number.unwrap_float64()).to_be_bytes());
        }
        Ok(uuid(bytes, 4))
    })
    .since(Level(1)),
    FuncDef::strict("uuid_generate_v3", |_, _, a, _| {
        named(a, 3, |of| Md5::digest(of).to_vec())
    })
    .since(Level(1)),
    FuncDef::strict("uuid_generate_v5", |_, _, a, _| {
        named(a, 5, |of| Sha1::digest(of).to_vec())
    })
    .since(Level(1)),
    FuncDef::strict("uuid_nil", |_, _, _, _| Ok(Datum::Uuid(Uuid([0; 16])))).since(Level(1)),
    FuncDef::strict("uuid_ns_dns", |_, _, _, _| Ok(namespace(0x10))).since(Level(1)),
    FuncDef::strict("uuid_ns_url", |_, _, _, _| Ok(namespace(0x11))).since(Level(1)),
    FuncDef::strict("uuid_ns_oid", |_, _, _, _| Ok(namespace(0x12))).since(Level(1)),
    FuncDef::strict("uuid_ns_x500", |_, _, _, _| Ok(namespace(0x14))).since(Level(1)),
];

/// The 53 random bits of a number, over 64.
fn spread(number: f64) -> u64 {
    const BITS: u32 = 53;
    let bits = (number * (1u64 << BITS) as f64) as u64;
    // Where the version and the variant are, the first bits would be lost.
    (bits << (u64::BITS - BITS)) | (bits >> 42)
}

/// The UUID of a name in a namespace, by RFC 9562.
fn named<'a>(a: &[Datum<'a>], version: u8, digest: fn(&[u8]) -> Vec<u8>) -> EvalResult<'a> {
    let (Uuid(namespace), name) = (a[0].unwrap_uuid(), a[1].unwrap_str());
    let digest = digest(&[&namespace[..], name.as_bytes()].concat());
    let mut bytes = [0; 16];
    bytes.copy_from_slice(&digest[..16]);
    Ok(uuid(bytes, version))
}

fn uuid(mut bytes: [u8; 16], version: u8) -> Datum<'static> {
    bytes[6] = (bytes[6] & 0x0f) | (version << 4);
    bytes[8] = (bytes[8] & 0x3f) | 0x80;
    Datum::Uuid(Uuid(bytes))
}

/// One of the namespaces of RFC 9562, which differ in one byte.
fn namespace(last: u8) -> Datum<'static> {
    Datum::Uuid(Uuid([
        0x6b, 0xa7, 0xb8, last, 0x9d, 0xad, 0x11, 0xd1, 0x80, 0xb4, 0x00, 0xc0, 0x4f, 0xd4, 0x30,
        0xc8,
    ]))
}
