//! Checks passwords and codes of second factors: few at a time, so that guests and the pool never wait for somebody who guesses.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use ev_access::Guesses;
use ev_api::{ApiError, ErrorCode};
use ev_core::pool::{PoolState, Refusal, Session, SignInCode, User};
use tokio::sync::Semaphore;

use crate::errors::internal;
use crate::host::clock::unix_ms_now;
use crate::pool::refusals;

/// Most that wait. Others are told to come back.
const WAITING_MAX: usize = 16;
/// Most sessions that only this host knows.
const ALONE_MAX: usize = 100;
/// Most codes that are remembered while the pool has no master. Those of phones end after 90 s anyway.
const CODES_ALONE_MAX: usize = 1_000;

/// One per daemon.
pub struct Desk {
    /// Held while the use of a token is noted in the pool state: the next one is not noted at the same time.
    pub noting: Arc<Semaphore>,
    guesses: Mutex<Guesses>,
    /// For machines where the user has signed in before, and for others. So strangers can't take all places.
    known: Places,
    strangers: Places,
    alone: Mutex<Alone>,
}

/// Somebody can sign in with it once.
#[derive(Debug, PartialEq, Eq)]
pub enum OneTimeCode {
    /// Of a second factor.
    SignIn(SignInCode),
    /// The hash of a hand-over code.
    HandOver(String),
}

/// What only this host knows, because the pool had no master.
#[derive(Default)]
struct Alone {
    /// By the hash of their secret, with the user as he was then. They can only look.
    sessions: BTreeMap<String, (Session, User)>,
    /// Codes that users have signed in with, the newest last.
    codes: VecDeque<(String, OneTimeCode)>,
}

impl Alone {
    fn has_accepted(&self, user: &str, code: &OneTimeCode) -> bool {
        self.codes.iter().any(|(of, used)| of == user && used == code)
    }
}

impl Default for Desk {
    fn default() -> Self {
        Self {
            noting: Arc::new(Semaphore::new(1)),
            guesses: Mutex::default(),
            known: Places::default(),
            strangers: Places::default(),
            alone: Mutex::default(),
        }
    }
}

impl Desk {
    /// Checks whether this is the user's password, and then the code. `hash` is `None` if there is no such user.
    ///
    /// # Errors
    /// The password or the code is wrong, or too many were, or too many people sign in.
    pub async fn check<T>(
        &self,
        user: &str,
        password: String,
        hash: Option<String>,
        browser: Option<&str>,
        code: impl FnOnce() -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        let places = if browser.is_some() { &self.known } else { &self.strangers };
        let check = async {
            let is_right = places.work(move || ev_access::is_right(&password, hash.as_deref())).await?;
            if is_right { code() } else { Err(wrong_password()) }
        };
        self.guess(user, browser, check).await
    }

    /// Counts an attempt to sign in as this user before it is made. It stays counted if the password or the code is wrong.
    ///
    /// # Errors
    /// Those of the attempt, or too many before it were wrong.
    pub async fn guess<T>(
        &self,
        user: &str,
        browser: Option<&str>,
        attempt: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        self.guesses().attempt(Instant::now(), user, browser).map_err(|wait| {
            let minutes = wait.as_secs().div_ceil(60);
            let place = if browser.is_some() { "here" } else { "at machines where this user has not signed in before" };
            ApiError::new(ErrorCode::Refused, format!("too many wrong passwords or codes {place}: wait {minutes} minutes"))
                .hint("another machine where the user has signed in before still works, and root on a host can invite the user again (ev user-invite)")
        })?;
        let outcome = attempt.await;
        // An attempt that found no place was no wrong one. Neither was one with the right password and without a code.
        if !outcome.as_ref().is_err_and(|error| error.error == ErrorCode::Unauthorized) {
            self.guesses().right(user, browser);
        }
        outcome
    }

    /// What is kept of a password.
    ///
    /// # Errors
    /// Too many people sign in just now.
    pub async fn hash(&self, password: String) -> Result<String, ApiError> {
        let hash = self.known.work(move || ev_access::hash(&password)).await?;
        hash.ok_or_else(|| internal("hashing a password", &"this machine has no random numbers, or no memory left"))
    }

    fn guesses(&self) -> MutexGuard<'_, Guesses> {
        self.guesses.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn alone(&self) -> MutexGuard<'_, Alone> {
        self.alone.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins a session that only this host knows.
    ///
    /// # Errors
    /// Somebody else was faster with the same code.
    pub fn begin_alone(
        &self,
        hash: String,
        session: Session,
        user: User,
        code: Option<OneTimeCode>,
    ) -> Result<(), ApiError> {
        let mut alone = self.alone();
        if let Some(code) = code {
            if alone.has_accepted(&session.user, &code) {
                return Err(refusals::of_state(match code {
                    OneTimeCode::SignIn(_) => &Refusal::CodeUsed,
                    OneTimeCode::HandOver(_) => &Refusal::HandOverUnknown,
                }));
            }
            if alone.codes.len() >= CODES_ALONE_MAX {
                alone.codes.pop_front();
            }
            alone.codes.push_back((session.user.clone(), code));
        }
        let sessions = &mut alone.sessions;
        if sessions.len() >= ALONE_MAX {
            let oldest =
                sessions.iter().min_by_key(|(_, (session, _))| session.began_unix_ms).map(|(hash, _)| hash.clone());
            oldest.and_then(|oldest| sessions.remove(&oldest));
        }
        sessions.insert(hash, (session, user));
        Ok(())
    }

    /// Whether this host has accepted the code while the pool had no master.
    pub fn has_accepted(&self, user: &str, code: &OneTimeCode) -> bool {
        self.alone().has_accepted(user, code)
    }

    /// Whose session this is, if it began without a pool master. It ends with the password and the second factor that it began with.
    pub fn user_alone(&self, hash: &str, state: &PoolState) -> Option<String> {
        let alone = self.alone();
        let (session, then) = alone.sessions.get(hash)?;
        let now = state.users.get(&session.user)?;
        let secret = |user: &User| user.second_factor.as_ref().map(|factor| factor.secret.clone());
        let is_same = now.password == then.password && secret(now) == secret(then);
        (is_same && session.sign_in(unix_ms_now()).is_some()).then(|| session.user.clone())
    }

    pub fn end_alone(&self, hash: &str) {
        self.alone().sessions.remove(hash);
    }
}

/// Where one password is checked at a time. That takes some 20 ms of a processor, and 19 MiB.
struct Places {
    place: Semaphore,
    waiting: AtomicUsize,
}

impl Default for Places {
    fn default() -> Self {
        Self { place: Semaphore::new(1), waiting: AtomicUsize::new(0) }
    }
}

impl Places {
    async fn work<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, ApiError> {
        let waiting = Waiting::new(&self.waiting).ok_or_else(|| {
            ApiError::new(ErrorCode::Refused, "too many people sign in at this moment")
                .hint("try again in some seconds")
        })?;
        let place = self.place.acquire().await.map_err(|error| internal("waiting for a place", &error))?;
        drop(waiting);
        let done = tokio::task::spawn_blocking(work).await;
        drop(place);
        done.map_err(|error| internal("checking a password", &error))
    }
}

/// What everybody is told whose name or password is wrong.
pub fn wrong_password() -> ApiError {
    ApiError::new(ErrorCode::Unauthorized, "the name or the password is wrong")
        .hint("if you have forgotten it, root on a host of the pool can invite you again (ev user-invite)")
}

/// One of those that wait.
struct Waiting<'a>(&'a AtomicUsize);

impl<'a> Waiting<'a> {
    fn new(count: &'a AtomicUsize) -> Option<Self> {
        let before = count.fetch_add(1, Ordering::Relaxed);
        let waiting = Self(count);
        (before < WAITING_MAX).then_some(waiting)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
