//! The parameters of a statement, and their types.

use crate::routine::RoutineScope;
use repr::{SqlError, SqlState, SqlType};
use std::sync::Arc;

/// The types of `$1`, `$2`, ..., as far as they are known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ParamTypes {
    pub(crate) types: Vec<Option<SqlType>>,
    /// Parameters are not allowed here: in view definitions and the like.
    pub(crate) forbidden: bool,
    /// The names that the text has from the routine in which it stands.
    pub(crate) scope: Option<Arc<RoutineScope>>,
}

impl ParamTypes {
    /// The types that the client declared; `None` leaves one to be inferred.
    pub fn new(declared: Vec<Option<SqlType>>) -> ParamTypes {
        ParamTypes {
            types: declared,
            ..ParamTypes::default()
        }
    }

    /// For text that may not contain parameters.
    pub fn forbidden() -> ParamTypes {
        ParamTypes {
            forbidden: true,
            ..ParamTypes::default()
        }
    }

    /// For a text in a routine.
    #[must_use]
    pub fn in_scope(self, scope: Option<Arc<RoutineScope>>) -> ParamTypes {
        ParamTypes { scope, ..self }
    }

    /// The type of a parameter (0-based), if it is known by now.
    pub fn get(&self, index: usize) -> Option<&SqlType> {
        self.types.get(index).and_then(Option::as_ref)
    }

    pub fn len(&self) -> usize {
        self.types.len()
    }

    pub fn is_empty(&self) -> bool {
        self.types.is_empty()
    }

    /// Notes that the statement uses the parameter.
    pub(crate) fn mention(&mut self, index: usize) -> Result<(), SqlError> {
        const PARAMS_MAX: usize = 65_535;
        if self.forbidden || index >= PARAMS_MAX {
            let n = index + 1;
            return Err(SqlError::new(
                SqlState::UNDEFINED_PARAMETER,
                format!("there is no parameter ${n}"),
            ));
        }
        if self.types.len() <= index {
            self.types.resize(index + 1, None);
        }
        Ok(())
    }

    pub(crate) fn infer(&mut self, index: usize, ty: SqlType) {
        self.types[index].get_or_insert(ty);
    }

    /// All types, once planning has ended: a parameter that nothing constrains is an error (42P18).
    pub fn finish(&self) -> Result<Vec<SqlType>, SqlError> {
        let undetermined = |n: usize| {
            SqlError::new(
                SqlState::INDETERMINATE_DATATYPE,
                format!("could not determine data type of parameter ${n}"),
            )
        };
        self.types
            .iter()
            .enumerate()
            .map(|(i, ty)| ty.clone().ok_or_else(|| undetermined(i + 1)))
            .collect()
    }
}
