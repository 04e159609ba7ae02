//! Bodies in SQL that are not inlined: their statements run one after another, and the last one
//! gives the result.

use super::Compiler;
use crate::routine::{Operation, Purpose, ResultUse, Source, StatementSource, WantedRows};
use catalog::functions::{TypeRef, UserFunction};
use plan::routine::{Activity, FOUND, Instruction, Place, RESULT};
use repr::SqlType;
use repr::error::Result;

impl Compiler {
    pub(super) fn sql_body(&mut self, function: &UserFunction) -> Result<()> {
        let statements = syntax::parse::parse(&function.body.sql)?;
        let has_result = function.returns != TypeRef::Builtin(SqlType::Void);
        for (number, parsed) in (1..).zip(&statements) {
            self.place = Place {
                line: number,
                activity: Activity::SqlFunction,
            };
            let source = StatementSource::Written(self.query(parsed)?);
            if !has_result || (number as usize) < statements.len() {
                let result = ResultUse::Count;
                self.operate(Operation::Run { source, result });
            } else if function.returns_set {
                self.emit_rows(source)?;
            } else {
                let (to, rows) = (self.untyped(), WantedRows::Any);
                let result = ResultUse::Row { to, rows };
                self.operate(Operation::Run { source, result });
                let is_empty = self.jump_unless(Source::Variable(FOUND));
                self.store(RESULT, Source::Variable(to), Purpose::ReturnedRow);
                self.land(is_empty);
            }
        }
        self.emit(Instruction::Return);
        Ok(())
    }
}
