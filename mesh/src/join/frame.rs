//! A request or an answer on a QUIC stream: magic, version, status, length, body.

use quinn::{ReadExactError, RecvStream, SendStream};

use super::JOIN_BYTES_MAX;

const MAGIC: [u8; 8] = *b"CLUSTERJ";
const PREFIX_BYTES: usize = 10;
const HEAD_BYTES: usize = 5;

/// The kind of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Request = 0,
    Answer = 1,
    /// The body is the reason.
    Refusal = 2,
}

impl Status {
    fn from_code(code: u8) -> Option<Status> {
        [Status::Request, Status::Answer, Status::Refusal]
            .into_iter()
            .find(|status| *status as u8 == code)
    }
}

/// Why a frame is not accepted.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum FrameError {
    #[error("this is no clusterd node")]
    Magic,
    /// The oldest supported release uses the same text, see [`is_of_another_version`].
    #[error(
        "a node of another version: it speaks version {theirs} of the mesh protocol, this one version {ours}. Use the same program on every node"
    )]
    Version { ours: u16, theirs: u16 },
    #[error("an unknown kind of message")]
    Status,
    #[error("a message of {0} bytes is longer than {JOIN_BYTES_MAX}")]
    TooLong(usize),
    #[error("a message ends before it should")]
    Truncated,
    #[error("the connection was lost")]
    Lost,
}

/// Whether the text of a refusal, from a node of any release, is about the version.
pub(super) fn is_of_another_version(reason: &str) -> bool {
    reason.starts_with("a node of another version: ")
}

pub(super) fn encode(version: u16, status: Status, body: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + HEAD_BYTES + body.len());
    bytes.extend(MAGIC);
    bytes.extend(version.to_le_bytes());
    bytes.push(status as u8);
    let length = u32::try_from(body.len()).expect("the caller has checked the length");
    bytes.extend(length.to_le_bytes());
    bytes.extend(body);
    bytes
}

/// Writes the only frame in this direction.
pub(super) async fn write(
    send: &mut SendStream,
    version: u16,
    status: Status,
    body: &[u8],
) -> Result<(), FrameError> {
    if body.len() > JOIN_BYTES_MAX {
        return Err(FrameError::TooLong(body.len()));
    }
    let frame = encode(version, status, body);
    let written = send.write_all(&frame).await;
    written.map_err(|_| FrameError::Lost)?;
    // Fails if the reader has stopped the stream, which is its decision.
    let _ = send.finish();
    Ok(())
}

/// Reads the only frame in this direction. Returns its version, which `admits` has to accept.
/// `ours` is for the error message.
pub(super) async fn read(
    recv: &mut RecvStream,
    ours: u16,
    admits: &(dyn Fn(u16) -> bool + Sync),
) -> Result<(u16, Status, Vec<u8>), FrameError> {
    let mut prefix = [0; PREFIX_BYTES];
    exactly(recv, &mut prefix).await?;
    if !prefix.starts_with(&MAGIC) {
        return Err(FrameError::Magic);
    }
    let theirs = u16::from_le_bytes([prefix[8], prefix[9]]);
    if !admits(theirs) {
        return Err(FrameError::Version { ours, theirs });
    }
    let mut head = [0; HEAD_BYTES];
    exactly(recv, &mut head).await?;
    let [code, length @ ..] = head;
    let status = Status::from_code(code).ok_or(FrameError::Status)?;
    let length = u32::from_le_bytes(length) as usize;
    if length > JOIN_BYTES_MAX {
        return Err(FrameError::TooLong(length));
    }
    let mut body = vec![0; length];
    exactly(recv, &mut body).await?;
    Ok((theirs, status, body))
}

async fn exactly(recv: &mut RecvStream, bytes: &mut [u8]) -> Result<(), FrameError> {
    recv.read_exact(bytes).await.map_err(|error| match error {
        ReadExactError::FinishedEarly(_) => FrameError::Truncated,
        ReadExactError::ReadError(_) => FrameError::Lost,
    })
}
