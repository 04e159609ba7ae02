//! Checks a request to a webhook, and turns it into rows.

use super::Refusal;
use axum::http::{HeaderMap, StatusCode};
use catalog::Column;
use catalog::webhook::{BodyFormat, Check, HeaderFilter, VariableValue, Webhook, timestamp_column};
use connector_config::UpstreamContext;
use plan::ScalarExpr;
use plan::scalar::EvalCtx;
use repr::json::{JsonValue, parse_jsonb};
use repr::{Datum, PgTimestamp, Row, RowArena, SqlError, SqlState, SqlType};
use serde::de::IgnoredAny;

/// The rows of a request are one entry of the log. Each repeats the included headers.
const ROWS_BYTES_MAX: usize = 8 << 20;
/// Overhead of a row in a log entry.
const ROW_BYTES: usize = 16;

pub(super) struct Delivery<'a> {
    pub headers: &'a HeaderMap,
    pub body: &'a [u8],
}

fn invalid(sqlstate: SqlState, message: String) -> Refusal {
    Refusal::new(StatusCode::BAD_REQUEST, sqlstate, message)
}

fn text<'a>(bytes: &'a [u8], what: &str) -> Result<&'a str, Refusal> {
    let text = std::str::from_utf8(bytes)
        .ok()
        .filter(|text| !text.contains('\0'));
    text.ok_or_else(|| {
        invalid(
            SqlState::CHARACTER_NOT_IN_REPERTOIRE,
            format!("{what} is not text in UTF-8"),
        )
    })
}

impl Delivery<'_> {
    pub fn check(
        &self,
        check: &Check,
        condition: &ScalarExpr,
        outside: UpstreamContext<'_>,
        now: PgTimestamp,
    ) -> Result<(), Refusal> {
        let arena = RowArena::new();
        let mut values = vec![];
        // The sender has proven nothing yet, and learns no names.
        let no_secret = |error: SqlError| {
            tracing::warn!(%error, "cannot check a request to a webhook");
            SqlError::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "the webhook cannot read its secret",
            )
        };
        for variable in &check.variables {
            values.push(match (variable.value, variable.is_bytes) {
                (VariableValue::Body, true) => Datum::Bytes(self.body),
                (VariableValue::Body, false) => Datum::String(text(self.body, "the body")?),
                (VariableValue::Headers, _) => {
                    self.all_headers(&HeaderFilter::default(), &arena)?
                }
                (VariableValue::Secret(id), true) => {
                    Datum::Bytes(arena.push_vec(outside.secret(id).map_err(no_secret)?))
                }
                (VariableValue::Secret(id), false) => {
                    Datum::String(arena.push_string(outside.secret_text(id).map_err(no_secret)?))
                }
            });
        }
        values.push(Datum::TimestampTz(now));
        match plan::guarded(|| condition.eval(&EvalCtx::default(), &values, &arena)) {
            Ok(Datum::Bool(true)) => Ok(()),
            // An error could quote a secret.
            Ok(_) | Err(_) => Err(Refusal::new(
                StatusCode::FORBIDDEN,
                SqlState::CHECK_VIOLATION,
                "the request does not pass the CHECK of the webhook",
            )),
        }
    }

    pub fn rows(
        &self,
        webhook: &Webhook,
        columns: &[Column],
        now: PgTimestamp,
    ) -> Result<Vec<Row>, Refusal> {
        let arena = RowArena::new();
        let mut shared = vec![];
        if let Some(filter) = &webhook.headers {
            shared.push(self.all_headers(filter, &arena)?);
        }
        for (name, column) in webhook
            .header_columns
            .iter()
            .zip(&columns[1 + shared.len()..])
        {
            shared.push(match self.header(name) {
                None => Datum::Null,
                Some(value) if column.ty == SqlType::Bytea => Datum::Bytes(arena.push_vec(value)),
                Some(value) => Datum::String(arena.push_string(text(&value, name)?.to_owned())),
            });
        }
        shared.extend(timestamp_column(columns).map(|_| Datum::TimestampTz(now)));
        if let Some(name) = &webhook.deduplicate_by {
            let id = self.header(name).filter(|id| !id.is_empty());
            let id = id.ok_or_else(|| {
                invalid(
                    SqlState::NOT_NULL_VIOLATION,
                    format!("the request needs the header {name}"),
                )
            })?;
            shared.push(Datum::String(
                arena.push_string(text(&id, name)?.to_owned()),
            ));
        }
        let (mut rows, mut bytes) = (vec![], 0);
        for (body, number) in self.bodies(webhook.body, &arena)?.into_iter().zip(1..) {
            let number = webhook
                .deduplicate_by
                .is_some()
                .then_some(Datum::Int32(number));
            let row = Row::pack(
                [body]
                    .into_iter()
                    .chain(shared.iter().copied())
                    .chain(number),
            );
            bytes += row.byte_len() + ROW_BYTES;
            if bytes > ROWS_BYTES_MAX {
                return Err(Refusal::too_large(format!(
                    "the rows of a request have at most {ROWS_BYTES_MAX} bytes"
                )));
            }
            rows.push(row);
        }
        Ok(rows)
    }

    /// The column `body` of each row.
    fn bodies<'a>(
        &'a self,
        format: BodyFormat,
        arena: &'a RowArena,
    ) -> Result<Vec<Datum<'a>>, Refusal> {
        let body = match format {
            BodyFormat::Bytes => return Ok(vec![Datum::Bytes(self.body)]),
            BodyFormat::Text => return Ok(vec![Datum::String(text(self.body, "the body")?)]),
            BodyFormat::Json | BodyFormat::JsonArray => text(self.body, "the body")?,
        };
        let not_json = |why: String| {
            invalid(
                SqlState::INVALID_TEXT_REPRESENTATION,
                format!("the body is not JSON: {why}"),
            )
        };
        // The parser only finds where values end, so that numbers keep all their digits.
        let mut values = serde_json::Deserializer::from_str(body).into_iter::<IgnoredAny>();
        let (mut bodies, mut start) = (vec![], 0);
        while let Some(value) = values.next() {
            value.map_err(|error| not_json(error.to_string()))?;
            let text = &body[start..values.byte_offset()];
            let value = parse_jsonb(text, arena);
            let value = value.map_err(|error| match error.sqlstate {
                SqlState::PROGRAM_LIMIT_EXCEEDED => Refusal(StatusCode::PAYLOAD_TOO_LARGE, error),
                _ => not_json(error.to_string()),
            })?;
            start = values.byte_offset();
            match value {
                Datum::Jsonb(json)
                    if format == BodyFormat::JsonArray
                        && let JsonValue::Array(array) = json.value() =>
                {
                    bodies.extend(array.iter().map(Datum::Jsonb))
                }
                value => bodies.push(value),
            }
        }
        match start {
            0 => Err(not_json("it is empty".to_owned())),
            _ => Ok(bodies),
        }
    }

    /// Repeated headers are joined by commas, as HTTP defines.
    fn header(&self, name: &str) -> Option<Vec<u8>> {
        let values: Vec<&[u8]> = self
            .headers
            .get_all(name)
            .iter()
            .map(|value| value.as_bytes())
            .collect();
        (!values.is_empty()).then(|| values.join(&b", "[..]))
    }

    fn all_headers<'a>(
        &self,
        filter: &HeaderFilter,
        arena: &'a RowArena,
    ) -> Result<Datum<'a>, Refusal> {
        let names = self.headers.keys().map(|name| name.as_str());
        let pair = |name: &str| {
            let value = self.header(name).unwrap_or_default();
            (name.to_owned(), String::from_utf8_lossy(&value).into())
        };
        let object: serde_json::Map<_, _> = names
            .filter(|name| filter.lets_pass(name))
            .map(pair)
            .collect();
        let json = parse_jsonb(&serde_json::Value::Object(object).to_string(), arena);
        json.map_err(|error| invalid(SqlState::INVALID_TEXT_REPRESENTATION, error.to_string()))
    }
}
