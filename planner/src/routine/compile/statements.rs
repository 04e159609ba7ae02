//! Statements other than blocks, loops, RETURN and those of cursors.

use super::{Compiler, syntax_error};
use crate::routine::{Operation, Purpose, ResultUse, Source, StatementSource, WantedRows};
use plan::routine::{
    Activity, Instruction, Place, ROW_COUNT, Raise, RaiseOption, Severity, Variable,
};
use repr::error::Result;
use repr::{SqlState, SqlType};
use syntax::ast::plpgsql::{
    self, CASE_SUBJECT, Destination, DiagnosticItem, LoopKind, Statement, StatementKind,
};
use syntax::ast::sql::{Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Value};
use syntax::ast::{self};
use syntax::parse::{Parsed, fold};

type Branches = [(Parsed, Vec<Statement>)];

impl Compiler {
    pub(super) fn statements(&mut self, statements: &[Statement]) -> Result<()> {
        let around = self.place;
        for Statement { line, kind } in statements {
            self.place = Place {
                line: *line,
                activity: activity_of(kind),
            };
            self.statement(kind)?;
        }
        self.place = around;
        Ok(())
    }

    fn statement(&mut self, kind: &StatementKind) -> Result<()> {
        match kind {
            StatementKind::Null => {}
            StatementKind::Sql { source, into } => self.sql(source, into.as_ref())?,
            StatementKind::Perform(query) => {
                let source = StatementSource::Written(self.query(query)?);
                let result = ResultUse::Count;
                self.operate(Operation::Run { source, result });
            }
            StatementKind::Assign {
                target,
                subscripts,
                text,
                value,
            } => {
                let mut target = self.target(target)?;
                if !subscripts.is_empty() {
                    (target.subscripts, target.bindings) =
                        (subscripts.clone(), self.bindings_in(text)?);
                }
                let value = self.value(value)?;
                self.assign(target, value);
            }
            StatementKind::If {
                branches,
                otherwise,
            } => self.branches(branches, |compiler| compiler.statements(otherwise))?,
            StatementKind::Case {
                subject,
                branches,
                otherwise,
            } => self.case(subject.as_ref(), branches, otherwise.as_deref())?,
            StatementKind::Loop(of) => self.any_loop(of)?,
            StatementKind::Leave {
                goes_on,
                label,
                when,
            } => self.leave(*goes_on, label.as_deref(), when.as_ref())?,
            StatementKind::Return(value) => self.return_value(value.as_ref())?,
            StatementKind::ReturnNext(value) => self.return_next(value.as_ref())?,
            StatementKind::ReturnQuery(source) => self.return_query(source)?,
            StatementKind::Diagnostics(items) => {
                for (target, item) in items {
                    self.diagnostic(target, *item)?;
                }
            }
            StatementKind::Raise(raise) => self.raise(raise)?,
            StatementKind::RaiseAgain => _ = self.emit(Instruction::RaiseAgain),
            StatementKind::Assert { condition, message } => {
                self.assert(condition, message.as_ref())?
            }
            StatementKind::Open { cursor, query } => self.open(cursor, query)?,
            StatementKind::Fetch {
                cursor,
                direction,
                count,
                targets,
            } => self.fetch(cursor, direction, count.as_ref(), targets)?,
            StatementKind::Close(cursor) => self.close(cursor)?,
            &StatementKind::EndTransaction { commits, chain } => {
                self.operate(Operation::EndTransaction { commits, chain });
            }
            StatementKind::Block(block) => self.block(block)?,
        }
        Ok(())
    }

    fn sql(&mut self, written: &plpgsql::Source, into: Option<&Destination>) -> Result<()> {
        let source = self.statement_source(written)?;
        let statement = match written {
            plpgsql::Source::Written(parsed) => Some(&*parsed.statement),
            plpgsql::Source::Execute { .. } => None,
        };
        match (statement, into) {
            (Some(ast::Statement::Call(call)), None) => self.call(source, call),
            (_, Some(Destination { targets, strict })) => {
                let rows = match (strict, statement) {
                    (true, _) => WantedRows::ExactlyOne,
                    (false, Some(_)) => WantedRows::OneOfWrite,
                    (false, None) => WantedRows::Any,
                };
                let to = self.untyped();
                let result = ResultUse::Row { to, rows };
                self.operate(Operation::Run { source, result });
                self.assign_row(to, targets)?;
            }
            (statement, None) => {
                // Since its first release, DO discards the rows of other statements than queries.
                let is_query = matches!(statement, Some(ast::Statement::Query(_)));
                let result = if is_query || statement.is_some() && !self.returns.is_of_do() {
                    ResultUse::Nothing
                } else {
                    ResultUse::Count
                };
                self.operate(Operation::Run { source, result });
            }
        }
        Ok(())
    }

    /// Evaluates the expressions of EXECUTE into temporaries.
    pub(super) fn statement_source(&mut self, source: &plpgsql::Source) -> Result<StatementSource> {
        let (text, values) = match source {
            plpgsql::Source::Written(parsed) => {
                return self.query(parsed).map(StatementSource::Written);
            }
            plpgsql::Source::Execute { text, using } => (self.text(text)?, using),
        };
        let mut using = vec![];
        for value in values {
            let (to, value) = (self.untyped(), self.value(value)?);
            self.assign(to, value);
            using.push(to);
        }
        Ok(StatementSource::Execute { text, using })
    }

    /// Assigns the fields of a record to the targets of INTO or of a loop.
    pub(super) fn assign_row(&mut self, row: Variable, targets: &[plpgsql::Target]) -> Result<()> {
        for (at, names) in targets.iter().enumerate() {
            let source = match targets {
                [_] => Source::RowOrField(row),
                _ => Source::Field(row, at),
            };
            let target = self.target(names)?;
            self.assign(target, source);
        }
        Ok(())
    }

    /// Only the plan of CALL tells which arguments are outputs. So each that is a variable gets an
    /// assignment, which changes nothing for an input.
    fn call(&mut self, source: StatementSource, call: &Function) {
        let args = match &call.args {
            FunctionArguments::List(list) => &list.args[..],
            FunctionArguments::None | FunctionArguments::Subquery(_) => &[],
        };
        let targets = args.iter().enumerate().filter_map(|(at, arg)| {
            let target = self.target(&names_of(arg)?).ok()?;
            Some((at, target))
        });
        let (targets, to) = (Vec::from_iter(targets), self.untyped());
        let writable = targets.iter().map(|(at, _)| *at).collect();
        let result = ResultUse::Outputs { to, writable };
        self.operate(Operation::Run { source, result });
        for (at, target) in targets {
            self.assign(target, Source::Output(to, at));
        }
    }

    fn branches(
        &mut self,
        branches: &Branches,
        otherwise: impl FnOnce(&mut Compiler) -> Result<()>,
    ) -> Result<()> {
        let mut ends = vec![];
        for (condition, statements) in branches {
            let condition = self.value(condition)?;
            let next = self.jump_unless(condition);
            self.statements(statements)?;
            ends.push(self.jump());
            self.land(next);
        }
        otherwise(self)?;
        ends.into_iter().for_each(|end| self.land(end));
        Ok(())
    }

    fn case(
        &mut self,
        subject: Option<&Parsed>,
        branches: &Branches,
        otherwise: Option<&[Statement]>,
    ) -> Result<()> {
        let outside = self.bindings.len();
        if let Some(subject) = subject {
            let (variable, value) = (self.untyped(), self.value(subject)?);
            self.assign(variable, value);
            self.bind(CASE_SUBJECT, None, variable);
        }
        self.branches(branches, |compiler| match otherwise {
            Some(statements) => compiler.statements(statements),
            None => {
                let hint = "CASE statement is missing ELSE part.";
                compiler.fail(
                    SqlState::CASE_NOT_FOUND,
                    constant("case not found"),
                    Some(hint),
                );
                Ok(())
            }
        })?;
        self.bindings.truncate(outside);
        Ok(())
    }

    fn assert(&mut self, condition: &Parsed, message: Option<&Parsed>) -> Result<()> {
        const FAILED: &str = "assertion failed";
        let condition = self.value(condition)?;
        let (fails, holds) = (self.jump_unless(condition), self.jump());
        self.land(fails);
        let message = match message {
            Some(text) => Source::Format(vec![String::new(); 2], vec![self.text(text)?], FAILED),
            None => constant(FAILED),
        };
        self.fail(SqlState::ASSERT_FAILURE, message, None);
        self.land(holds);
        Ok(())
    }

    fn diagnostic(&mut self, target: &[String], item: DiagnosticItem) -> Result<()> {
        let target = self.target(target)?;
        let to = match item {
            DiagnosticItem::RowCount => ROW_COUNT,
            DiagnosticItem::CallStack | DiagnosticItem::Stacked(_) => self.temporary(SqlType::Text),
        };
        match item {
            DiagnosticItem::RowCount => {}
            DiagnosticItem::CallStack => self.operate(Operation::CallStack { to }),
            DiagnosticItem::Stacked(item) => _ = self.emit(Instruction::Diagnose { to, item }),
        }
        self.assign(target, Source::Variable(to));
        Ok(())
    }

    fn raise(&mut self, raise: &plpgsql::Raise) -> Result<()> {
        let mut options = vec![];
        if !raise.format.is_empty() {
            let values = raise.values.iter().map(|value| self.text(value));
            let message = Source::Format(
                raise.format.clone(),
                values.collect::<Result<_>>()?,
                "<NULL>",
            );
            options.push((RaiseOption::Message, message));
        }
        for (option, value) in &raise.options {
            let has_code = *option == RaiseOption::Errcode && raise.condition.is_some();
            if has_code || options.iter().any(|(given, _)| given == option) {
                let name = format!("{option:?}").to_uppercase();
                let message = format!("RAISE option already specified: {name}");
                self.fail(SqlState::SYNTAX_ERROR, constant(&message), None);
                return Ok(());
            }
            options.push((*option, self.value(value)?));
        }
        let has_message = options
            .iter()
            .any(|(given, _)| *given == RaiseOption::Message);
        if let Some((name, _)) = raise.condition.as_ref().filter(|_| !has_message) {
            options.push((RaiseOption::Message, constant(name)));
        }
        if options.is_empty() {
            return Err(syntax_error("RAISE needs a message or a condition"));
        }
        let sqlstate = raise.condition.as_ref().map(|(_, code)| *code);
        self.raise_with(raise.severity, sqlstate, options);
        Ok(())
    }

    /// Raises an error of the language itself.
    pub(super) fn fail(&mut self, sqlstate: SqlState, message: Source, hint: Option<&str>) {
        let mut options = vec![(RaiseOption::Message, message)];
        options.extend(hint.map(|hint| (RaiseOption::Hint, constant(hint))));
        self.raise_with(Severity::Exception, Some(sqlstate), options);
    }

    fn raise_with(
        &mut self,
        severity: Severity,
        sqlstate: Option<SqlState>,
        mut options: Vec<(RaiseOption, Source)>,
    ) {
        options.sort_by_key(|(option, _)| *option);
        let raise = Raise {
            severity,
            sqlstate,
            options: options.iter().map(|(option, _)| option.bit()).sum(),
            values: self.variables.len() as Variable,
        };
        for (_, value) in options {
            let to = self.temporary(SqlType::Text);
            self.store(to, value, Purpose::Text);
        }
        self.emit(Instruction::Raise(raise));
    }
}

pub(super) fn constant(text: &str) -> Source {
    Source::Format(vec![text.to_owned()], vec![], "")
}

/// The names of an argument that may be a variable.
fn names_of(arg: &FunctionArg) -> Option<Vec<String>> {
    let (FunctionArg::Unnamed(arg)
    | FunctionArg::Named { arg, .. }
    | FunctionArg::ExprNamed { arg, .. }) = arg;
    match arg {
        FunctionArgExpr::Expr(Expr::Identifier(name)) => Some(vec![fold(name)]),
        FunctionArgExpr::Expr(Expr::CompoundIdentifier(names)) => {
            Some(names.iter().map(fold).collect())
        }
        FunctionArgExpr::Expr(Expr::Value(value)) => match &value.value {
            Value::Placeholder(number) => Some(vec![number.clone()]),
            _ => None,
        },
        _ => None,
    }
}

fn activity_of(kind: &StatementKind) -> Activity {
    match kind {
        StatementKind::Null | StatementKind::Block(_) => Activity::Nothing,
        StatementKind::Sql { source, .. } => match source {
            plpgsql::Source::Execute { .. } => Activity::Execute,
            plpgsql::Source::Written(parsed) => match *parsed.statement {
                ast::Statement::Call(_) => Activity::Call,
                _ => Activity::Sql,
            },
        },
        StatementKind::Perform(_) => Activity::Perform,
        StatementKind::Assign { .. } => Activity::Assignment,
        StatementKind::If { .. } => Activity::If,
        StatementKind::Case { .. } => Activity::Case,
        StatementKind::Loop(of) => match &of.kind {
            LoopKind::Forever | LoopKind::While(_) => Activity::While,
            LoopKind::Range { .. } => Activity::ForInteger,
            LoopKind::Rows { source, .. } => match source {
                plpgsql::Source::Written(_) => Activity::ForQuery,
                plpgsql::Source::Execute { .. } => Activity::ForExecute,
            },
            LoopKind::Cursor { .. } => Activity::ForCursor,
            LoopKind::Array { .. } => Activity::Foreach,
        },
        StatementKind::Leave { goes_on: true, .. } => Activity::Continue,
        StatementKind::Leave { .. } => Activity::Exit,
        StatementKind::Return(_) => Activity::Return,
        StatementKind::ReturnNext(_) => Activity::ReturnNext,
        StatementKind::ReturnQuery(_) => Activity::ReturnQuery,
        StatementKind::Diagnostics(items) => match items.first() {
            Some((_, DiagnosticItem::Stacked(_))) => Activity::StackedDiagnostics,
            Some(_) | None => Activity::Diagnostics,
        },
        StatementKind::Raise(_) | StatementKind::RaiseAgain => Activity::Raise,
        StatementKind::Assert { .. } => Activity::Assert,
        StatementKind::Open { .. } => Activity::Open,
        StatementKind::Fetch { targets, .. } if targets.is_empty() => Activity::Move,
        StatementKind::Fetch { .. } => Activity::Fetch,
        StatementKind::Close(_) => Activity::Close,
        StatementKind::EndTransaction { commits: true, .. } => Activity::Commit,
        StatementKind::EndTransaction { .. } => Activity::Rollback,
    }
}
