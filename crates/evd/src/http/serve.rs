//! Binds routes to what carries them out. Each request takes the same way:
//!
//! ```text
//! who asks? ─► does another host have to answer? ─► may he do this? ─► what exactly? ─► `ops`
//!   auth         master                              auth               request
//! ```
//!
//! That way is compiled once. Only reading the request's types and writing the answer's type are compiled for each route.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{FromRequestParts, Request, State};
use axum::http::header;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, on};
use ev_api::ApiError;
use ev_api::route::{AnsweredBy, Nothing, Route, Row, Verb};
use ev_core::access::{Action, Caller};
use ev_core::pool::Refusal;
use futures::future::BoxFuture;
use http_body_util::Limited;
use serde::Serialize;

use super::answer::Instead;
use super::audit::{self, Who};
use super::auth::{self, Known};
use super::request::{self, Asked};
use super::{Door, master, once};
use crate::app::App;
use crate::errors::internal;
use crate::ops::Call;
use crate::pool::secrets::hash;
use crate::pool::{host_status, refusals};

/// Routes that are being bound.
#[derive(Default)]
pub struct Routes(pub Router<Arc<App>>);

/// An operation that has begun, and ends with its answer as JSON.
type Begun = BoxFuture<'static, Result<Bytes, ApiError>>;
/// Reads a request and begins its operation. `C` is what the operation needs to know about the caller.
type Begin<C> = Box<dyn Fn(C, Asked) -> Result<Begun, ApiError> + Send + Sync>;
/// The same for an operation with a stream.
type BeginStream =
    Box<dyn Fn(Call, Asked, Request) -> Result<BoxFuture<'static, Result<Response, Instead>>, ApiError> + Send + Sync>;

/// The operation of a route, without the route's types.
enum Operation {
    OfPool(Begin<Call>),
    OfHost(Begin<Arc<App>>),
    Stream(BeginStream),
}

/// A route with its operation.
struct Bound {
    row: Row,
    /// Whether the request has a body of JSON.
    takes_json: bool,
    operation: Operation,
}

impl Routes {
    /// An operation of the pool.
    pub fn on<R: Route, W>(self, work: impl Fn(Call, R) -> W + Send + Sync + 'static) -> Self
    where
        W: Future<Output = Result<R::Answer, ApiError>> + Send + 'static,
    {
        self.bind(R::ROW, request::takes_json::<R>(), Operation::OfPool(with_json(work)))
    }

    /// An operation that a host can do before it belongs to a pool.
    pub fn on_host<R: Route, W>(self, work: impl Fn(Arc<App>, R) -> W + Send + Sync + 'static) -> Self
    where
        W: Future<Output = Result<R::Answer, ApiError>> + Send + 'static,
    {
        self.bind(R::ROW, request::takes_json::<R>(), Operation::OfHost(with_json(work)))
    }

    /// An operation with a stream in the request.
    pub fn on_stream<R, W>(self, work: impl Fn(Call, R, Request) -> W + Send + Sync + 'static) -> Self
    where
        R: Route<Body = Nothing>,
        W: Future<Output = Result<Response, Instead>> + Send + 'static,
    {
        let begin: BeginStream = Box::new(move |call, asked, request| Ok(Box::pin(work(call, asked.read()?, request))));
        self.bind(R::ROW, false, Operation::Stream(begin))
    }

    fn bind(self, row: Row, takes_json: bool, operation: Operation) -> Self {
        let method = MethodFilter::try_from(row.verb.method()).expect("each verb has a usual method");
        let bound = Arc::new(Bound { row, takes_json, operation });
        let handler = move |State(app): State<Arc<App>>, key: Key, request: Request| {
            let bound = Arc::clone(&bound);
            async move { bound.serve(app, key, request).await }
        };
        Self(self.0.route(row.path, on(method, handler)))
    }
}

fn with_json<C, R: Route, W>(work: impl Fn(C, R) -> W + Send + Sync + 'static) -> Begin<C>
where
    W: Future<Output = Result<R::Answer, ApiError>> + Send + 'static,
{
    Box::new(move |caller, asked| Ok(as_json(Box::pin(work(caller, asked.read()?)))))
}

fn as_json<A: Serialize + 'static>(answer: BoxFuture<'static, Result<A, ApiError>>) -> Begun {
    Box::pin(async move {
        let json = serde_json::to_vec(&answer.await?).map_err(|error| internal("writing an answer", &error))?;
        Ok(Bytes::from(json))
    })
}

impl Bound {
    async fn serve(&self, app: Arc<App>, key: Key, request: Request) -> Result<Response, Instead> {
        let (row, once) = (&self.row, once::key(self.row.verb, request.headers()));
        let LetIn { known, named, key, request } = let_in(&app, row, key, request).await?;
        let who = Who::of(&app, &known);
        let json = match &self.operation {
            Operation::OfPool(begin) => {
                // Strangers can't be told apart: one could get the answer to another one's request.
                let once = once.filter(|_| known.caller != Caller::Stranger);
                // `named` is the VM's name as the client sent it, and `key` is the VM's UUID. If the VM was renamed or
                // deleted meanwhile, a repeated request has another `key`, but the same `named`.
                let name = once.map(|once| hash(&format!("{once} {:?} {} {named}", known.by, row.path)));
                let answer = async {
                    let call = call(Arc::clone(&app), known, name.clone())?;
                    if decides_by_hosts(row) {
                        host_status::ask_unknown(&app, &call.member).await;
                    }
                    begin(call, Asked::receive(key, request, self.takes_json).await?)?.await
                };
                match &name {
                    Some(name) => app.answers.to(name).get_or_try_init(|| answer).await.cloned(),
                    None => answer.await,
                }
            }
            Operation::OfHost(begin) => {
                begin(Arc::clone(&app), Asked::receive(key, request, self.takes_json).await?)?.await
            }
            Operation::Stream(begin) => {
                let call = call(Arc::clone(&app), known, None)?;
                let response = begin(call, Asked::head(key, &request), request)?.await?;
                audit::note(&app, row, &named, &who, Ok(()));
                return Ok(response);
            }
        };
        audit::note(&app, row, &named, &who, json.as_ref().map(|_| ()));
        Ok(([(header::CONTENT_TYPE, "application/json")], json?).into_response())
    }
}

/// Whether a route is a person's change or plan, which the pool master checks against what the hosts have.
fn decides_by_hosts(row: &Row) -> bool {
    let is_of_person = matches!(row.action, Action::See | Action::Operate | Action::Administer);
    row.by == AnsweredBy::Master && row.verb != Verb::Get && is_of_person
}

/// A request whose caller may make it.
struct LetIn {
    known: Known,
    /// The object, as the caller has named it.
    named: String,
    /// What to call the object from here on.
    key: String,
    request: Request,
}

async fn let_in(app: &App, row: &Row, Key(named): Key, request: Request) -> Result<LetIn, Instead> {
    let door = request.extensions().get::<Door>().copied().unwrap_or(Door::Remote(IpAddr::from([0, 0, 0, 0])));
    let refused = |who: &Who, error: &ApiError| audit::note(app, row, &named, who, Err(error));
    let known = auth::identify(app, row.action, door, request.headers())
        .inspect_err(|error| refused(&Who::stranger(door), error))?;
    let mut request = master::pass_on(app, row.by, door, request).await?;
    if known.caller == Caller::Stranger {
        // Over HTTP/2, one connection can send many requests at once.
        request = request.map(|body| Body::new(Limited::new(body, master::STRANGERS_BYTES_MAX)));
    }
    let key =
        auth::check(app, row, named.clone(), &known).inspect_err(|error| refused(&Who::of(app, &known), error))?;
    auth::note_activity(app, row.action, &known);
    Ok(LetIn { known, named, key, request })
}

fn call(app: Arc<App>, known: Known, once: Option<String>) -> Result<Call, ApiError> {
    let member = app.member()?;
    if let Some(done) = once.as_ref().and_then(|once| member.state().done_requests.get(once).cloned()) {
        return Err(refusals::of_state(&Refusal::DoneBefore { job: done.job }));
    }
    let Known { caller, by, session, from, through } = known;
    Ok(Call { app, member, by, caller, session, from, through, once: Arc::new(Mutex::new(once)) })
}

/// The object that the path names; empty without one.
struct Key(String);

impl<S: Send + Sync> FromRequestParts<S> for Key {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Infallible> {
        let parameters = axum::extract::RawPathParams::from_request_parts(parts, state).await;
        let first = parameters.ok().and_then(|parameters| Some(parameters.iter().next()?.1.to_owned()));
        Ok(Self(first.unwrap_or_default()))
    }
}
