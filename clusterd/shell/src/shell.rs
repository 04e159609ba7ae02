//! The loop over statements and commands.

use crate::command::{self, ClientCopy, Command};
use crate::completion::Completion;
use crate::connection::TransactionStatus;
use crate::editor::Editor;
use crate::error::{Error, Result, tell};
use crate::input::{InlineData, Lines, STATEMENT_BYTES_MAX, Script};
use crate::interrupt::Interrupts;
use crate::output::text::{Visible, visible};
use crate::output::{Format, Output, Style};
use crate::session::Session;
use crate::splitter::{Item, Splitter};
use crate::target::{Target, checked_database};
use crate::transfer::{CopySource, Transfer};
use crate::{SqlArgs, describe, live};
use std::io::{BufWriter, IsTerminal, Stdout, stdin, stdout};
use std::ops::ControlFlow;
use std::path::Path;
use std::time::Instant;

pub async fn run(args: SqlArgs) -> Result<()> {
    let target = Target::new(&args.connection, &|name| std::env::var(name).ok())?;
    let is_interactive = args.command.is_empty() && args.file.is_empty() && stdin().is_terminal();
    // A missing file must be noticed before any other has run.
    let scripts = args.file.iter().map(|path| Script::open(path));
    let mut scripts = scripts.collect::<Result<Vec<Script>>>()?;
    let interrupts = Interrupts::listen(is_interactive)?;
    let style = Style {
        format: args.format,
        is_expanded: false,
        has_header: !args.no_header,
        is_terminal: stdout().is_terminal(),
    };
    let mut shell = Shell {
        session: log_in(target, &interrupts).await?,
        interrupts,
        output: Output::new(BufWriter::new(stdout()), style),
        is_timing: false,
        restriction: None,
    };
    let outcome = if is_interactive {
        shell.converse().await
    } else if args.command.is_empty() {
        if scripts.is_empty() {
            scripts.push(Script::standard_input());
        }
        shell.run_scripts(scripts).await
    } else {
        shell.run_arguments(args.command).await
    };
    shell.session.close().await;
    outcome
}

/// Asks for the password if the node needs one, and there is a terminal to ask on.
pub async fn log_in(mut target: Target, interrupts: &Interrupts) -> Result<Session> {
    match Session::open(target.clone(), interrupts.clone()).await {
        Err(Error::NoPassword) if std::io::stderr().is_terminal() => {
            let prompt = format!("Password of {}: ", visible(&target.user, Visible::Line));
            let typed = rpassword::prompt_password(prompt).map_err(|error| match error.kind() {
                std::io::ErrorKind::Interrupted => Error::Interrupted,
                _ => Error::NoPassword,
            });
            target.password = Some(typed?);
            Session::open(target, interrupts.clone()).await
        }
        opened => opened,
    }
}

struct Shell {
    session: Session,
    interrupts: Interrupts,
    output: Output<BufWriter<Stdout>>,
    is_timing: bool,
    /// The key of `\restrict`. Until `\unrestrict` repeats it, commands are refused.
    restriction: Option<String>,
}

/// Whether the shell goes on, or quits.
type Flow = ControlFlow<()>;

impl Shell {
    /// Errors end the current input, but not the shell.
    async fn converse(&mut self) -> Result<()> {
        let (node, mut editor) = (self.session.node(), Editor::new()?);
        tell(format_args!(
            r"Connected to {node}. \? shows help, and \q quits."
        ));
        let mut splitter = Splitter::default();
        loop {
            match self.take_turn(&mut editor, &mut splitter).await {
                Ok(Flow::Continue(())) => {}
                Ok(Flow::Break(())) => return Ok(()),
                Err(error @ (Error::Terminal(_) | Error::Output(_))) => return Err(error),
                Err(error) => {
                    match error {
                        // The terminal has echoed ^C.
                        Error::Interrupted => tell(" Cancelled."),
                        error => error.print(),
                    }
                    let has_rest = std::mem::take(&mut splitter).finish().is_some();
                    if editor.discard_pending() || has_rest {
                        tell("The rest of the input was not run.");
                    }
                }
            }
        }
    }

    /// Runs the next item, or else reads a line.
    async fn take_turn(&mut self, editor: &mut Editor, splitter: &mut Splitter) -> Result<Flow> {
        if let Some((item, _)) = splitter.next_item() {
            match &item {
                Item::Sql(sql) => editor.remember(sql),
                Item::Command(command) => editor.remember(&format!("\\{command}")),
            }
            self.interrupts.reset();
            let mut data = InlineData::new(editor);
            return self.execute(&item, CopySource::Inline(&mut data)).await;
        }
        let (target, node) = (self.session.target().clone(), self.session.node().clone());
        editor.set_completion(Completion { target, node });
        let mut bytes = vec![];
        match editor.read_line(&self.prompt(splitter.state()), &mut bytes) {
            Err(Error::Interrupted) => *splitter = Splitter::default(),
            Err(error) => return Err(error),
            Ok(()) => match (splitter.state(), &*String::from_utf8_lossy(&bytes)) {
                (_, "") => return Ok(Flow::Break(())),
                ('=', "exit\n" | "quit\n") => return Ok(Flow::Break(())),
                ('=', "help\n") => self.output.print(command::HELP)?,
                (_, line) => splitter.push_line(line),
            },
        }
        Ok(Flow::Continue(()))
    }

    fn prompt(&self, state: char) -> String {
        let transaction = match self.session.status() {
            TransactionStatus::Idle => "",
            TransactionStatus::Open => "*",
            TransactionStatus::Failed => "!",
        };
        let database = visible(&self.session.target().database, Visible::Line);
        format!("{database}{state}{transaction}> ")
    }

    /// The first error ends all scripts.
    async fn run_scripts(&mut self, scripts: Vec<Script>) -> Result<()> {
        for mut script in scripts {
            let mut line = 0;
            let flow = self.run_script(&mut script, &mut line).await;
            let flow = flow.map_err(|error| Error::At {
                place: format!("{}:{line}", script.name()),
                error: Box::new(error),
            });
            if flow?.is_break() {
                break;
            }
        }
        Ok(())
    }

    /// Sets `line` to the first line of the current statement.
    async fn run_script(&mut self, script: &mut Script, line: &mut usize) -> Result<Flow> {
        let (mut splitter, mut bytes) = (Splitter::default(), vec![]);
        let (mut sql_lines, mut data_lines) = (0, 0);
        loop {
            sql_lines += 1;
            *line = sql_lines + data_lines;
            bytes.clear();
            script.read_line("", &mut bytes)?;
            let text = std::str::from_utf8(&bytes);
            splitter.push_line(text.map_err(|_| Error::Input("the line is not UTF-8".into()))?);
            while let Some((item, lines_before)) = match bytes.is_empty() {
                true => splitter.finish(),
                false => splitter.next_item(),
            } {
                *line = lines_before + data_lines + 1;
                let mut data = InlineData::new(script);
                let flow = self.execute(&item, CopySource::Inline(&mut data)).await?;
                if flow.is_break() {
                    return Ok(flow);
                }
                data_lines += data.lines_read();
            }
            if bytes.is_empty() {
                return Ok(Flow::Continue(()));
            }
            if splitter.pending_bytes() > STATEMENT_BYTES_MAX {
                let text = "a statement is longer than 64 MiB: is a quote not closed?";
                return Err(Error::Input(text.to_owned()));
            }
        }
    }

    /// As in psql, the statements of one argument are sent together, and so are one transaction.
    async fn run_arguments(&mut self, arguments: Vec<String>) -> Result<()> {
        let mut data = Script::standard_input();
        for text in arguments {
            let item = match text.trim_start().strip_prefix('\\') {
                Some(command) => Item::Command(command.to_owned()),
                None => Item::Sql(text),
            };
            let flow = self.execute(&item, CopySource::File(&mut data)).await?;
            if flow.is_break() {
                break;
            }
        }
        Ok(())
    }

    async fn execute(&mut self, item: &Item, data: CopySource<'_, '_>) -> Result<Flow> {
        let command = match item {
            Item::Sql(sql) => return self.run_timed(sql, data, None).await.map(Flow::Continue),
            Item::Command(text) => Command::parse(text)?,
        };
        match command {
            Command::Unrestrict(key) if self.restriction.as_deref() == Some(key) => {
                self.restriction = None;
            }
            Command::Unrestrict(_) => {
                let text = r"\unrestrict needs the key of a preceding \restrict";
                return Err(Error::Input(text.to_owned()));
            }
            _ if self.restriction.is_some() => {
                let text = r"commands are refused between \restrict and \unrestrict";
                return Err(Error::Input(text.to_owned()));
            }
            Command::Restrict(key) => self.restriction = Some(key.to_owned()),
            Command::Quit => return Ok(Flow::Break(())),
            Command::Help => self.output.print(command::HELP)?,
            Command::Describe(name) => self.describe(name).await?,
            Command::List(kinds, pattern) => self.show(&describe::list(kinds, pattern)).await?,
            Command::Databases => self.show(describe::DATABASES).await?,
            Command::Live(query) => live::run(&mut self.session, &mut self.output, query).await?,
            Command::Copy(copy) => self.copy(copy, data).await?,
            Command::Connect(database) => self.connect(database).await?,
            Command::Expanded(wanted) => {
                switch(
                    "Expanded display",
                    &mut self.output.style.is_expanded,
                    wanted,
                );
            }
            Command::Timing(wanted) => switch("Timing", &mut self.is_timing, wanted),
        }
        Ok(Flow::Continue(()))
    }

    async fn run_timed(
        &mut self,
        sql: &str,
        data: CopySource<'_, '_>,
        file: Option<&Path>,
    ) -> Result<()> {
        let start = Instant::now();
        let mut transfer = Transfer::new(&mut self.output, data, file)?;
        let outcome = self.session.run(sql, &mut transfer).await;
        outcome.and(transfer.finish())?;
        if self.is_timing {
            let milliseconds = start.elapsed().as_secs_f64() * 1e3;
            tell(format_args!("Time: {milliseconds:.3} ms"));
        }
        Ok(())
    }

    async fn show(&mut self, sql: &str) -> Result<()> {
        self.run_timed(sql, CopySource::None, None).await
    }

    async fn copy(&mut self, copy: ClientCopy, data: CopySource<'_, '_>) -> Result<()> {
        match copy.file.as_deref() {
            Some(path) if copy.is_from => {
                let mut file = Script::open(path)?;
                let data = CopySource::File(&mut file);
                self.run_timed(&copy.sql, data, None).await
            }
            file => self.run_timed(&copy.sql, data, file).await,
        }
    }

    async fn describe(&mut self, name: &str) -> Result<()> {
        let found = self.session.rows(&describe::find(name)).await?;
        let oid = found.iter().flatten().flatten().next();
        let oid = oid.and_then(|oid| oid.parse().ok());
        let oid = oid.ok_or_else(|| Error::Input(format!("there is no relation {name}")))?;
        self.show(&describe::columns(oid)).await?;
        if self.output.style.format == Format::Table {
            let details = self.session.rows(&describe::details(oid)).await?;
            for line in details.iter().flatten().flatten() {
                let line = visible(line, Visible::Lines);
                self.output.print(&format!("{line}\n"))?;
            }
        }
        Ok(())
    }

    /// The old connection stays if the new one fails.
    async fn connect(&mut self, database: String) -> Result<()> {
        let target = Target {
            database: checked_database(database)?,
            ..self.session.target().clone()
        };
        let session = log_in(target, &self.interrupts).await?;
        std::mem::replace(&mut self.session, session).close().await;
        let (database, node) = (&self.session.target().database, self.session.node());
        tell(format_args!("Now connected to {database} on {node}."));
        Ok(())
    }
}

fn switch(name: &str, setting: &mut bool, wanted: Option<bool>) {
    *setting = wanted.unwrap_or(!*setting);
    let state = if *setting { "on" } else { "off" };
    tell(format_args!("{name} is {state}."));
}
