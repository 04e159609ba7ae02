//! Finds timely's messages in the bytes from another process, and checks their headers: timely
//! itself trusts them.

use std::ops::Range;
use timely::bytes::arc::{Bytes, BytesMut};

/// Six big-endian numbers: channel, source, first target, end of targets, length, sequence number.
pub const HEADER_BYTES: usize = 48;
/// A message holds at most a few hundred updates. No memory is reserved before its bytes arrive.
const MESSAGE_BYTES_MAX: usize = u32::MAX as usize;

/// A message that no process sends.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MalformedMessage {
    #[error("a message of {0} bytes; allowed are 1 to {MESSAGE_BYTES_MAX}")]
    Length(usize),
    #[error("a message from worker {from} to workers {to:?}, which this link does not connect")]
    Route { from: usize, to: Range<usize> },
}

/// A message with its header, and the workers that it is for.
type RoutedMessage = (Range<usize>, Bytes);

pub struct Deframer {
    sources: Range<usize>,
    targets: Range<usize>,
    /// The start of an incomplete message.
    buffer: Vec<u8>,
}

impl Deframer {
    pub fn new(sources: Range<usize>, targets: Range<usize>) -> Deframer {
        Deframer {
            sources,
            targets,
            buffer: vec![],
        }
    }

    /// Appends bytes, and returns the messages that are complete now.
    pub fn push(&mut self, bytes: &[u8]) -> Result<Vec<RoutedMessage>, MalformedMessage> {
        self.buffer.extend_from_slice(bytes);
        let (mut complete, mut end) = (vec![], 0);
        while let Some(header) = self.buffer[end..].first_chunk() {
            let (to, length) = self.check(header)?;
            if self.buffer.len() - end < length {
                break;
            }
            complete.push((to, length));
            end += length;
        }
        if complete.is_empty() {
            return Ok(vec![]);
        }
        let rest = self.buffer.split_off(end);
        let mut all = BytesMut::from(std::mem::replace(&mut self.buffer, rest));
        Ok(complete
            .into_iter()
            .map(|(to, length)| (to, all.extract_to(length)))
            .collect())
    }

    /// The targets of a message, and its length with the header.
    fn check(
        &self,
        header: &[u8; HEADER_BYTES],
    ) -> Result<(Range<usize>, usize), MalformedMessage> {
        let (fields, _) = header.as_chunks();
        let field = |n: usize| usize::try_from(u64::from_be_bytes(fields[n])).unwrap_or(usize::MAX);
        let (from, to, length) = (field(1), field(2)..field(3), field(4));
        let is_for_here =
            !to.is_empty() && self.targets.start <= to.start && to.end <= self.targets.end;
        if !self.sources.contains(&from) || !is_for_here {
            return Err(MalformedMessage::Route { from, to });
        }
        if !(1..=MESSAGE_BYTES_MAX).contains(&length) {
            return Err(MalformedMessage::Length(length));
        }
        Ok((to, length.saturating_add(HEADER_BYTES)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use timely::communication::networking::MessageHeader;

    fn header(source: usize, to: Range<usize>, length: usize) -> Vec<u8> {
        let header = MessageHeader {
            channel: 7,
            source,
            target_lower: to.start,
            target_upper: to.end,
            length,
            seqno: 9,
        };
        let mut bytes = vec![];
        header.write_to(&mut bytes).unwrap();
        bytes
    }

    #[test]
    fn messages_are_whole_wherever_frames_end() {
        let sent = [(2..3, 8), (2..4, 100), (3..4, 1)].map(|(to, length)| {
            (
                to.clone(),
                [header(1, to, length), vec![5; length]].concat(),
            )
        });
        let stream: Vec<u8> = sent.iter().flat_map(|(_, bytes)| bytes.clone()).collect();
        for size in 1..=stream.len() {
            let mut deframer = Deframer::new(0..2, 2..4);
            let received = stream
                .chunks(size)
                .flat_map(|frame| deframer.push(frame).unwrap());
            let received: Vec<_> = received.map(|(to, bytes)| (to, bytes.to_vec())).collect();
            assert_eq!(received, sent);
        }
    }

    #[test]
    fn a_bad_header_is_refused_before_its_body_arrives() {
        let error = |header: Vec<u8>| Deframer::new(0..2, 2..4).push(&header).err();
        for length in [0, MESSAGE_BYTES_MAX + 1, usize::MAX] {
            assert_eq!(
                error(header(0, 2..3, length)),
                Some(MalformedMessage::Length(length))
            );
        }
        for (from, to) in [(2, 2..3), (0, 1..3), (0, 3..5), (0, 3..3)] {
            assert_eq!(
                error(header(from, to.clone(), 8)),
                Some(MalformedMessage::Route { from, to })
            );
        }
    }
}
