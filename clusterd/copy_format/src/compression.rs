//! Recognizes compressed data, which would otherwise fail as invalid text.

use repr::SqlError;
use repr::error::Result;

const SIGNATURE_BYTES_MAX: usize = 10;

/// The first bytes of a file, before they are converted to UTF-8.
#[derive(Default)]
pub(super) struct Signature(Vec<u8>);

impl Signature {
    /// # Errors
    /// 0A000 if the file, of which this is the next piece, is compressed.
    pub fn check(&mut self, piece: &[u8]) -> Result<()> {
        self.0
            .extend(piece.iter().take(SIGNATURE_BYTES_MAX - self.0.len()));
        let program = match self.0[..] {
            [0x1f, 0x8b, ..] => "gzip",
            [0x28, 0xb5, 0x2f, 0xfd, ..] => "zstd",
            [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => "xz",
            [0x04, 0x22, 0x4d, 0x18, ..] => "lz4",
            [b'B', b'Z', b'h', _, b'1', b'A', b'Y', b'&', b'S', b'Y'] => "bzip2",
            _ => return Ok(()),
        };
        let hint = format!(
            "Decompress it first, or in psql: \\copy ... from program '{program} -dc FILE'."
        );
        Err(SqlError::unsupported(
            &format!("COPY of data that is compressed with {program}"),
            &hint,
        ))
    }
}
