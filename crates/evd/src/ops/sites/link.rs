//! The standby's connection to its source: requests, the stream of changes, and the limit of the rate.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use ev_api::client::{Client, ClientError, Stream, Target};
use ev_api::route::Route;
use ev_api::routes::ShowVersion;
use ev_api::token::AdminToken;
use ev_api::{ApiError, ErrorCode};
use ev_core::features::FeatureLevel;
use ev_core::pool::VMS_MAX;
use ev_core::sites::{Catalog, Offer, OfferWanted, Pulling};
use futures::future::select_ok;

use super::{failed, in_words, tame};
use crate::between_sites::{MakeOffer, ReadChanges, ShowCatalog, read_message, write_message};
use crate::errors::refuse;
use crate::ops::Call;
use crate::pool::receivers::opened;

/// A host of the source counts as away after this time without a byte.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// Longest wait for one answer of a host that says that it is working.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(600);
/// Where files can't share blocks, a snapshot copies all disks.
const OFFER_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);
/// Between two checks that the source still answers while it takes a snapshot.
const WATCH_INTERVAL: Duration = Duration::from_secs(3);

/// A host of the source that has just answered.
pub(super) struct Remote {
    site: String,
    client: Client,
}

impl Remote {
    /// Asks all hosts at once, so that one that is dead or cut off from its pool costs no time.
    pub(super) async fn find(call: &Call, site: &str, pulling: &Pulling) -> Result<(Self, Catalog), ApiError> {
        let token: AdminToken = opened(&call.app, &pulling.token).map_err(failed)?.parse().map_err(failed)?;
        if pulling.addresses.is_empty() {
            return refuse(
                ErrorCode::Invalid,
                "no address was given",
                "give the address of each host of the other pool",
            );
        }
        let complaint = &Mutex::new(None);
        let asked = pulling.addresses.iter().map(|address| {
            let client =
                Client::new(Target::Remote { addresses: vec![*address], token: token.clone() }).within(SILENCE_MAX);
            Box::pin(async move {
                let remote = Self { site: site.to_owned(), client };
                let catalog = remote.catalog().await.inspect_err(|error| {
                    if error.error != ErrorCode::Unreachable {
                        *complaint.lock().unwrap_or_else(PoisonError::into_inner) = Some(error.clone());
                    }
                })?;
                Ok((remote, catalog))
            })
        });
        let found = select_ok(asked).await.map(|(found, _)| found);
        found.map_err(|last: ApiError| complaint.lock().unwrap_or_else(PoisonError::into_inner).take().unwrap_or(last))
    }

    async fn catalog(&self) -> Result<Catalog, ApiError> {
        let site = &self.site;
        let catalog = match self.ask(ShowCatalog {}).await {
            Err(error) if error.error != ErrorCode::Unreachable => {
                let is_old =
                    self.ask(ShowVersion {}).await.is_ok_and(|found| found.features < FeatureLevel::STANDBY_SITES.0);
                return Err(if is_old {
                    failed(format!("{site} is too old for a standby site")).hint("run ev pool-upgrade there")
                } else {
                    error
                });
            }
            answer => answer?,
        };
        if catalog.features > FeatureLevel::SUPPORTED || catalog.vms.len() > VMS_MAX {
            return refuse(
                ErrorCode::Refused,
                format!("{site} has a newer release of Evenkeel"),
                "run ev pool-upgrade on this site",
            );
        }
        Ok(catalog)
    }

    pub(super) async fn ask<R: Route>(&self, request: R) -> Result<R::Answer, ApiError> {
        self.client.ask(request).await.map_err(|error| self.explain(error))
    }

    /// A code of the other pool must not reach this pool's clients, which would take it for their own.
    fn explain(&self, error: ClientError) -> ApiError {
        let site = &self.site;
        let new_token = format!(
            "make a new token there (ev standby-token), and give it to this site with --secret-file. If {site} is known here, use ev standby-set"
        );
        match error {
            ClientError::Api(error) if matches!(error.error, ErrorCode::Unauthorized | ErrorCode::Forbidden) => {
                failed(format!("{site} refuses the token")).hint(new_token)
            }
            ClientError::NotThisPool { address, .. } => failed(format!(
                "the host at {address} is not of the pool that made the token, or that pool has new keys"
            ))
            .hint(new_token),
            ClientError::Api(error) => failed(format!("{site} says: {}", in_words(&error))),
            error @ ClientError::Unreadable(_) => failed(error),
            error => {
                tracing::debug!(site, error = tame(&error.to_string()), "a host of the other site does not answer");
                ApiError::new(ErrorCode::Unreachable, format!("{site} does not answer"))
                    .hint("check its hosts, their addresses and the link")
            }
        }
    }

    /// TCP does not notice that a host has died while it owes an answer.
    pub(super) async fn offer(&self, wanted: OfferWanted) -> Result<Offer, ApiError> {
        let silence = async {
            loop {
                tokio::time::sleep(WATCH_INTERVAL).await;
                if let Err(error) = self.ask(ShowVersion {}).await {
                    break error;
                }
            }
        };
        let patient = self.client.within(OFFER_TIMEOUT);
        tokio::select! {
            offer = patient.ask(MakeOffer { wanted }) => offer.map_err(|error| self.explain(error)),
            error = silence => Err(error),
        }
    }

    pub(super) async fn open(&self, offer: &Offer) -> Result<Box<dyn Stream>, ApiError> {
        let key = offer.base.map_or_else(|| offer.snapshot.to_string(), |base| format!("{}.{base}", offer.snapshot));
        let opened = tokio::time::timeout(SILENCE_MAX, self.client.open(ReadChanges { key })).await;
        Ok(Box::new(opened.unwrap_or(Err(ClientError::TimedOut(SILENCE_MAX))).map_err(|error| self.explain(error))?))
    }
}

/// Sends one question, and waits for its answer.
pub(super) async fn exchange(stream: &mut Box<dyn Stream>, question: &[u8]) -> io::Result<Vec<u8>> {
    let work = async {
        tokio::time::timeout(SILENCE_MAX, write_message(stream, question)).await??;
        loop {
            let answer = read_message(stream, ev_changes::MESSAGE_BYTES_MAX, SILENCE_MAX).await?;
            if !answer.is_empty() {
                return io::Result::Ok(answer);
            }
        }
    };
    let answer = tokio::time::timeout(ANSWER_TIMEOUT, work).await.unwrap_or_else(|late| Err(late.into()));
    answer.map_err(|error| io::Error::other(format!("the transfer was interrupted ({})", error.kind())))
}

/// When the link to each source is free again. All rounds of this host share it.
#[derive(Debug, Clone, Default)]
pub struct Pace(Arc<Mutex<BTreeMap<String, Instant>>>);

impl Pace {
    /// The pause after `bytes` that were asked for at `asked`.
    pub(super) fn pause(&self, site: &str, asked: Instant, bytes: usize, limit_bytes_per_s: u64) -> Duration {
        let cost_us =
            (u64::try_from(bytes).unwrap_or_default() * 1_000_000).checked_div(limit_bytes_per_s).unwrap_or_default();
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let free = all.entry(site.to_owned()).or_insert(asked);
        *free = asked.max(*free) + Duration::from_micros(cost_us);
        free.saturating_duration_since(Instant::now())
    }
}
