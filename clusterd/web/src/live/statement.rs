//! The request behind a subscription, from which it can be started again.

use super::protocol::{Id, Reply, SubscriptionRequest};
use crate::call::{Arguments, BoundCall, without_text};
use crate::{check_texts, parameters};
use bytes::Bytes;
use executor::subscribe::live::{BoundLiveQuery, LivePlans};
use repr::error::Result;
use repr::{SqlError, SqlState};
use session::Session;
use session::adapter::read_point::ReadPoint;
use session::login::jwt::only_functions;
use session::subject::{Resource, SubjectPermit};
use std::sync::Arc;

pub struct Statement {
    id: Id,
    source: Source,
    has_sort_keys: bool,
    _permit: Option<SubjectPermit>,
}

enum Source {
    Query {
        text: Arc<str>,
        params: Vec<Option<Bytes>>,
    },
    /// The name is looked up for each start.
    Function { name: String, args: Arguments },
}

impl Statement {
    pub fn new(session: &Session, request: SubscriptionRequest) -> Result<Statement> {
        let source = match (request.query, request.function) {
            (Some(_), _) if session.function_schemas().is_some() => return Err(only_functions()),
            (Some(text), None) => {
                check_texts([Some(&text), None, None])?;
                let params = request.params.as_deref().map_or(Ok(vec![]), parameters)?;
                Source::Query {
                    text: text.into(),
                    params,
                }
            }
            (None, Some(name)) => Source::Function {
                name,
                args: request.args,
            },
            (Some(_), Some(_)) | (None, None) => {
                return Err(SqlError::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    "a subscription has either a query or a function",
                ));
            }
        };
        Ok(Statement {
            id: request.id,
            source,
            has_sort_keys: request.sort_keys,
            _permit: session
                .subject()
                .map(|of| of.permit(Resource::Subscription))
                .transpose()?,
        })
    }

    pub fn id(&self) -> Id {
        self.id
    }

    pub fn bytes(&self) -> usize {
        match &self.source {
            Source::Query { text, params } => {
                text.len()
                    + size_of_val(&params[..])
                    + params.iter().flatten().map(Bytes::len).sum::<usize>()
            }
            Source::Function { name, args } => name.len() + args.bytes(),
        }
    }

    pub fn bind(
        &mut self,
        session: &mut Session,
        plans: &LivePlans,
        point: &ReadPoint,
    ) -> Result<BoundLiveQuery> {
        match &mut self.source {
            Source::Query { text, params } => {
                session.set_active(text);
                let bound = plans.bind(
                    &mut session.attempt(),
                    text,
                    params,
                    self.has_sort_keys,
                    point,
                )?;
                // Sockets with equal queries keep one copy of the text.
                *text = Arc::clone(&bound.plan().text);
                Ok(bound)
            }
            Source::Function { name, args } => {
                let BoundCall { text, params, .. } = BoundCall::new(session, point, name, args)?;
                session.set_active(&text);
                plans.bind(
                    &mut session.attempt(),
                    &text.into(),
                    &params,
                    self.has_sort_keys,
                    point,
                )
            }
        }
    }

    /// The message that ends the subscription.
    pub fn failure(&self, error: SqlError) -> Reply<'static> {
        let error = match self.source {
            Source::Query { .. } => error,
            Source::Function { .. } => without_text(error),
        };
        Reply::failure(Some(self.id), &error)
    }
}
