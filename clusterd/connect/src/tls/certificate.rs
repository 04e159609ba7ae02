//! The fields of an X.509 certificate (RFC 5280). The TLS library reads only version 3, and returns
//! few of them.

use std::ops::RangeInclusive;

use rustls::pki_types::SignatureVerificationAlgorithm;

use super::der::{
    BIT_STRING, BOOLEAN, Der, FIELD_0, FIELD_3, INTEGER, OBJECT, OCTET_STRING, SEQUENCE,
};

const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
/// UTF8String, PrintableString, IA5String.
const TEXT: [u8; 3] = [0x0c, 0x13, 0x16];
const COMMON_NAME: &[u8] = &[0x55, 4, 3];

/// A certificate that has not been verified.
pub struct Certificate<'a> {
    /// The signed bytes, the signature algorithm, and the signature.
    pub(super) signed: &'a [u8],
    pub(super) algorithm: &'a [u8],
    pub(super) signature: &'a [u8],
    pub(super) is_version_1: bool,
    pub(super) issuer: &'a [u8],
    pub(super) subject: &'a [u8],
    /// In seconds since the Unix epoch.
    pub validity: RangeInclusive<i64>,
    /// The whole SubjectPublicKeyInfo.
    pub(super) key_info: &'a [u8],
    pub(super) extensions: Vec<Extension<'a>>,
}

pub(super) struct Extension<'a> {
    pub id: &'a [u8],
    pub is_critical: bool,
    pub value: &'a [u8],
}

impl<'a> Certificate<'a> {
    pub fn parse(der: &'a [u8]) -> Option<Certificate<'a>> {
        let mut parts = Der(Der(der).take(SEQUENCE)?);
        let signed = parts.take_whole(SEQUENCE)?;
        let algorithm = parts.take(SEQUENCE)?;
        let signature = parts.take(BIT_STRING)?.strip_prefix(&[0])?;
        let mut fields = Der(Der(signed).take(SEQUENCE)?);
        let is_version_1 = fields.take(FIELD_0).is_none();
        let _serial_number = fields.take(INTEGER)?;
        if fields.take(SEQUENCE)? != algorithm {
            return None;
        }
        let issuer = fields.take(SEQUENCE)?;
        let mut times = Der(fields.take(SEQUENCE)?);
        let validity = time(times.element()?)?..=time(times.element()?)?;
        let subject = fields.take(SEQUENCE)?;
        let key_info = fields.take_whole(SEQUENCE)?;
        let mut extensions = vec![];
        while !fields.0.is_empty() {
            if let (FIELD_3, list) = fields.element()? {
                let mut list = Der(Der(list).take(SEQUENCE)?);
                while !list.0.is_empty() {
                    let mut extension = Der(list.take(SEQUENCE)?);
                    extensions.push(Extension {
                        id: extension.take(OBJECT)?,
                        is_critical: extension.take(BOOLEAN).is_some_and(|value| value != [0]),
                        value: extension.take(OCTET_STRING)?,
                    });
                }
            }
        }
        Some(Certificate {
            signed,
            algorithm,
            signature,
            is_version_1,
            issuer,
            subject,
            validity,
            key_info,
            extensions,
        })
    }

    /// The first common name of the subject. `None` also if it contains a zero byte, which would
    /// end the name in some programs.
    pub fn common_name(&self) -> Option<&'a str> {
        let mut subject = Der(self.subject);
        while let Some((_, set)) = subject.element() {
            let mut attributes = Der(set);
            while let Some(attribute) = attributes.take(SEQUENCE) {
                let mut attribute = Der(attribute);
                if attribute.take(OBJECT)? == COMMON_NAME {
                    let (kind, name) = attribute.element()?;
                    let name = std::str::from_utf8(name).ok()?;
                    let is_text = TEXT.contains(&kind) && !name.is_empty() && !name.contains('\0');
                    return is_text.then_some(name);
                }
            }
        }
        None
    }

    pub(super) fn extension(&self, id: &[u8]) -> Option<Der<'a>> {
        let found = self.extensions.iter().find(|extension| extension.id == id);
        found.map(|extension| Der(extension.value))
    }

    /// Whether the subject's key has made this signature.
    pub(super) fn has_signed(
        &self,
        algorithm: &dyn SignatureVerificationAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        let key = || {
            let mut info = Der(Der(self.key_info).take(SEQUENCE)?);
            let fits = info.take(SEQUENCE)? == algorithm.public_key_alg_id().as_ref();
            info.take(BIT_STRING)?.strip_prefix(&[0]).filter(|_| fits)
        };
        key().is_some_and(|key| algorithm.verify_signature(key, message, signature).is_ok())
    }
}

fn time((kind, text): (u8, &[u8])) -> Option<i64> {
    let numbers: Option<Vec<i64>> = text.strip_suffix(b"Z")?.chunks(2).map(two_digits).collect();
    match (kind, &numbers?[..]) {
        (UTC_TIME, &[year, ref rest @ ..]) => {
            let century = if year < 50 { 2000 } else { 1900 };
            seconds(century + year, rest)
        }
        (GENERALIZED_TIME, &[century, year, ref rest @ ..]) => seconds(100 * century + year, rest),
        _ => None,
    }
}

fn two_digits(text: &[u8]) -> Option<i64> {
    match text {
        [tens @ b'0'..=b'9', ones @ b'0'..=b'9'] => {
            Some(i64::from(tens - b'0') * 10 + i64::from(ones - b'0'))
        }
        _ => None,
    }
}

fn seconds(year: i64, rest: &[i64]) -> Option<i64> {
    let &[month @ 1..=12, day @ 1..=31, hour, minute, second] = rest else {
        return None;
    };
    // Years begin in March here, so that a leap day is the last day of its year.
    let (year, month) = match month {
        1 | 2 => (year - 1, month + 9),
        _ => (year, month - 3),
    };
    let leap_days = year / 4 - year / 100 + year / 400;
    let days = 365 * year + leap_days + (153 * month + 2) / 5 + day - 1;
    const EPOCH: i64 = 719_468;
    Some((days - EPOCH) * 86_400 + hour * 3_600 + minute * 60 + second)
}
