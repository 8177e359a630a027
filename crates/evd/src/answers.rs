//! Remembers the last answers, so that a request that is sent again gets the same one.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use axum::body::Bytes;
use tokio::sync::OnceCell;

/// Answers that are remembered.
const ANSWERS_MAX: usize = 200;

/// The answer to one request: there is none while it is carried out, and none if it was refused.
pub type Answer = Arc<OnceCell<Bytes>>;

/// The last answers.
#[derive(Default)]
pub struct Answers(Mutex<VecDeque<(String, Answer)>>);

impl Answers {
    /// The answer to the request of this name, or the place for it.
    pub fn to(&self, request: &str) -> Answer {
        let mut answers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, known)) = answers.iter().find(|(name, _)| name == request) {
            return Arc::clone(known);
        }
        if answers.len() >= ANSWERS_MAX {
            answers.pop_front();
        }
        let answer = Answer::default();
        answers.push_back((request.to_owned(), Arc::clone(&answer)));
        answer
    }
}
