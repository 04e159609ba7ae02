//! The functions that rewrites and operators recognize.

macro_rules! known_funcs {
    ($($variant:ident = $name:literal,)*) => {
        /// A function that code asks for with [`Func::is`](super::Func::is).
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum KnownFunc {
            $($variant,)*
        }

        impl KnownFunc {
            #[cfg(test)]
            const ALL: &[KnownFunc] = &[$(KnownFunc::$variant,)*];

            /// The stable name.
            #[inline(always)]
            pub const fn name(self) -> &'static str {
                match self {
                    $(KnownFunc::$variant => $name,)*
                }
            }
        }
    };
}

known_funcs! {
    AllNe = "all_ne",
    And = "and",
    AnyBpcharEq = "any_bpchareq",
    AnyEq = "any_eq",
    ArrayGet = "array_get",
    BpcharEq = "bpchareq",
    CastElements = "cast_elements",
    CastFromText = "cast_from_text",
    CastToText = "cast_to_text",
    Eq = "eq",
    Gt = "gt",
    IsNotDistinctFrom = "is_not_distinct_from",
    IsNotNull = "is_not_null",
    IsNull = "is_null",
    KeyCanonical = "key_canonical",
    MakeRecord = "make_record",
    NextvalOid = "nextval_oid",
    Not = "not",
    Or = "or",
    RandomOf = "random_of",
    Relabel = "relabel",
    TextToValue = "text_to_value",
    CallRoutine = "call_routine",
    ReadRoutine = "read_routine",
    Routine = "routine",
    Variable = "variable",
    WithOperands = "with_operands",
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Func;

    /// New plans name the correction of a function, so code that asks for the old one would miss them.
    #[test]
    fn each_exists_and_so_does_its_correction() {
        for known in KnownFunc::ALL {
            if let Some(correction) = Func::get(known.name()).corrected_by() {
                assert!(
                    KnownFunc::ALL.iter().any(|other| correction.is(*other)),
                    "add {correction}, and ask for it wherever the code asks for {known:?}"
                );
            }
        }
    }
}
