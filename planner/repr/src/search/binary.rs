//! PostgreSQL's binary forms of `tsvector` and `tsquery`.

use super::{
    Operand, Operator, POSITIONS_MAX, Position, QueryNode, TsQuery, TsQueryRef, TsVector,
    TsVectorRef,
};
use super::{VALUE_BYTES_MAX, Weights, is_lexeme};
use crate::{SqlError, SqlState};
use bytes::{Buf, BufMut, BytesMut};

const OPERAND: u8 = 1;
const OPERATOR: u8 = 2;

fn malformed(type_name: &str) -> SqlError {
    let message = format!("invalid binary data for type {type_name}");
    SqlError::new(SqlState::INVALID_BINARY_REPRESENTATION, message)
}

/// Takes the number of entries, and all of them.
fn entries<'a, T>(
    mut bytes: &'a [u8],
    take: impl Fn(&mut &'a [u8]) -> Option<T>,
) -> Option<Vec<T>> {
    let count = bytes
        .try_get_u32()
        .ok()
        .filter(|n| *n as usize <= VALUE_BYTES_MAX)?;
    let entries = (0..count)
        .map(|_| take(&mut bytes))
        .collect::<Option<_>>()?;
    bytes.is_empty().then_some(entries)
}

fn take_lexeme<'a>(bytes: &mut &'a [u8]) -> Option<&'a str> {
    let length = bytes.iter().position(|byte| *byte == 0)?;
    let text = &bytes.split_off(..=length)?[..length];
    str::from_utf8(text).ok().filter(|_| is_lexeme(text))
}

pub(crate) fn read_vector(bytes: &[u8]) -> Result<TsVector, SqlError> {
    let lexemes = entries(bytes, |bytes| {
        let text = take_lexeme(bytes)?;
        let count = bytes
            .try_get_u16()
            .ok()
            .filter(|n| usize::from(*n) <= POSITIONS_MAX)?;
        let positions = (0..count).map(|_| bytes.try_get_u16().ok().map(Position));
        let positions: Vec<Position> = positions.collect::<Option<_>>()?;
        let numbers = positions.iter().map(|at| at.number());
        [0].into_iter()
            .chain(numbers)
            .is_sorted_by(|a, b| a < b)
            .then_some((text, positions))
    });
    TsVector::from_unsorted(lexemes.ok_or_else(|| malformed("tsvector"))?)
}

pub(crate) fn write_vector(vector: TsVectorRef<'_>, out: &mut BytesMut) {
    out.put_u32(vector.len() as u32);
    for lexeme in vector.iter() {
        out.put_slice(lexeme.bytes());
        out.put_u8(0);
        out.put_u16(lexeme.positions().len() as u16);
        lexeme
            .positions()
            .for_each(|position| out.put_u16(position.0));
    }
}

/// The binary form has the nodes in the reverse of postfix order.
pub(crate) fn read_query(bytes: &[u8]) -> Result<TsQuery, SqlError> {
    let nodes = entries(bytes, |bytes| {
        match (bytes.try_get_u8().ok()?, bytes.try_get_u8().ok()?) {
            (OPERAND, weights) => {
                let (weights, is_prefix) =
                    (Weights::from_bits(weights)?, bytes.try_get_u8().ok()? != 0);
                Some(QueryNode::Operand(Operand::new(
                    take_lexeme(bytes)?,
                    weights,
                    is_prefix,
                )))
            }
            (OPERATOR, code) => {
                Operator::from_code(code, || bytes.try_get_u16().ok()).map(QueryNode::Operator)
            }
            (_, _) => None,
        }
    });
    let query = nodes.and_then(|nodes| TsQuery::from_postfix(nodes.into_iter().rev()));
    query.ok_or_else(|| malformed("tsquery"))
}

pub(crate) fn write_query(query: TsQueryRef<'_>, out: &mut BytesMut) {
    let nodes = Vec::from_iter(query.nodes());
    out.put_u32(nodes.len() as u32);
    for node in nodes.into_iter().rev() {
        match node {
            QueryNode::Operand(operand) => {
                out.put_slice(&[OPERAND, operand.weights.bits(), operand.is_prefix.into()]);
                out.put_slice(operand.bytes());
                out.put_u8(0);
            }
            QueryNode::Operator(operator) => {
                out.put_slice(&[OPERATOR, operator.code()]);
                if let Operator::Phrase(distance) = operator {
                    out.put_u16(distance);
                }
            }
        }
    }
}
