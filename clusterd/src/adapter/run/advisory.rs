//! Functions of advisory locks.
//!
//! A function may have to wait, and then its statement runs again. So each answer is kept until the
//! statement ends.

use crate::adapter::session::Session;
use crate::adapter::transaction::failure::Failure;
use crate::adapter::transaction::locks::{Asked, Unlocked, refused};
use catalog::lock_mode::LockMode;
use plan::scalar::sequence_calls::{LockAction, LockCall, LockFunction, SequenceCall};
use repr::{Notice, SqlError, SqlState};
use state::lock::{
    AdvisoryKey, LockObject, LockRequest, LockScope, LockTarget, NotLocked, Otherwise, Unlock,
};

impl Session {
    /// Answers a call of `pg_advisory_lock` or one of its relatives.
    pub(crate) async fn advisory_lock(&mut self, call: LockCall) -> Result<Option<i64>, Failure> {
        let whole = SequenceCall::Lock(call);
        if let Some(answer) = self.locks.answered(&whole) {
            return Ok(answer);
        }
        let LockFunction {
            action,
            shared: _,
            of_transaction,
        } = call.function;
        let object = self.advisory_object(call.key)?;
        let mode = mode_of(call.function);
        let done = match (action, of_transaction) {
            (LockAction::Unlock, _) => self.unlock(object, mode).await?,
            (_, true) => {
                self.lock_one(object, mode, LockScope::Transaction, action)
                    .await?
            }
            (_, false) => self.lock_for_session(object, mode, action).await?,
        };
        let answer = Some(i64::from(done));
        self.locks.remember(whole, answer);
        Ok(answer)
    }

    /// Gives back the locks of attempts at a statement whose rows were others in the last one.
    pub(super) async fn give_back_void(&mut self) -> Result<(), SqlError> {
        for (call, answer) in self.locks.take_void() {
            let SequenceCall::Lock(LockCall { function, key }) = call else {
                continue;
            };
            // Those of a transaction end with it.
            let has_lock = function.action != LockAction::Unlock && answer == Some(1);
            if has_lock && !function.of_transaction {
                let object = self.advisory_object(key)?;
                self.unlock(object, mode_of(function)).await?;
            }
        }
        Ok(())
    }

    fn advisory_object(&self, key: (i64, Option<i32>)) -> Result<LockObject, SqlError> {
        let key = match key {
            (key, None) => AdvisoryKey::One(key),
            // It was an integer.
            (first, Some(second)) => AdvisoryKey::Two(first as i32, second),
        };
        Ok(LockObject::Advisory {
            database: self.own_database()?,
            key,
        })
    }

    /// A session may take a lock several times, and has to give it back as often.
    async fn lock_for_session(
        &mut self,
        object: LockObject,
        mode: LockMode,
        action: LockAction,
    ) -> Result<bool, Failure> {
        let is_new = !self.locks.counts.contains_key(&(object, mode));
        let scope = LockScope::Session;
        if is_new && !self.lock_one(object, mode, scope, action).await? {
            return Ok(false);
        }
        self.locks.asked = None;
        *self.locks.counts.entry((object, mode)).or_default() += 1;
        Ok(true)
    }

    /// Takes a lock unless the session has it: it may have waited for it before.
    async fn lock_one(
        &mut self,
        object: LockObject,
        mode: LockMode,
        scope: LockScope,
        action: LockAction,
    ) -> Result<bool, Failure> {
        let is_held = {
            let view = self.adapter.env.storage().view();
            let asked = scope == LockScope::Transaction || self.locks.asked == Some((object, mode));
            asked && view.locks().holds(&self.identity(), &object, mode, scope)
        };
        if is_held {
            self.locks.is_newer = true;
            return Ok(true);
        }
        let target = LockTarget {
            object,
            mode,
            read: None,
        };
        // A queue may have many jobs that others have locked. Asking for each would be a write.
        if action == LockAction::TryLock && self.locks.are_known {
            let view = self.adapter.env.storage().view();
            if !view.locks().free_for(&self.identity())(&target) {
                return Ok(false);
            }
        }
        let request = LockRequest {
            pid: self.key.pid,
            scope,
            choices: vec![vec![target]],
            otherwise: match action {
                LockAction::TryLock => Otherwise::Refuse,
                LockAction::Lock | LockAction::Unlock => Otherwise::Wait,
            },
        };
        match self.ask_for_locks(request).await? {
            Asked::Locked => {
                self.locks.is_newer = true;
                Ok(true)
            }
            Asked::Waits => Err(Failure::Unlocked(Unlocked::Waits)),
            Asked::Refused(NotLocked::Taken) => Ok(false),
            Asked::Refused(why) => Err(refused(why).into()),
        }
    }

    async fn unlock(&mut self, object: LockObject, mode: LockMode) -> Result<bool, SqlError> {
        let Some(count) = self.locks.counts.get_mut(&(object, mode)) else {
            let name = match mode {
                LockMode::Share => "ShareLock",
                _ => "ExclusiveLock",
            };
            let message = format!("you don't own a lock of type {name}");
            self.messages
                .notice(Notice::warning(SqlState::WARNING, message));
            return Ok(false);
        };
        *count -= 1;
        if *count == 0 {
            self.locks.counts.remove(&(object, mode));
            self.give_back(Unlock::One(object, mode)).await?;
        }
        Ok(true)
    }

    /// `pg_advisory_unlock_all()`
    pub(crate) async fn unlock_all(&mut self) -> Result<(), Failure> {
        if !self.locks.counts.is_empty() {
            self.locks.counts.clear();
            self.give_back(Unlock::Session).await?;
        }
        Ok(())
    }
}

fn mode_of(function: LockFunction) -> LockMode {
    match function.shared {
        true => LockMode::Share,
        false => LockMode::Update,
    }
}
