//! `backup-browse`: lists the guest's files in a backup.

use ev_api::browse::{BrowseAt, BrowseView};
use ev_api::client::Client;
use ev_api::routes::BrowseBackup;

use crate::args::Format;
use crate::exit::Failure;
use crate::output::{self, bytes, one_line, or_dash, table};
use crate::plain::plain;

pub async fn list(client: &Client, format: Format, id: String, at: BrowseAt) -> Result<(), Failure> {
    let (mut entries, mut said) = (Vec::new(), String::new());
    let all = loop {
        let mut part =
            client.ask(BrowseBackup { id: id.clone(), at: BrowseAt { offset: entries.len(), ..at.clone() } }).await?;
        entries.append(&mut part.entries);
        match &part.waiting {
            None if entries.len() >= part.total => break BrowseView { entries, ..part },
            Some(waiting) if *waiting != said => {
                eprintln!("{} …", plain(waiting));
                said.clone_from(waiting);
            }
            None | Some(_) => {}
        }
    };
    if let Some(why) = &all.places_unknown {
        eprintln!(
            "The installed system can't be read, so its drive letters and folders are unknown: {}",
            one_line(why)
        );
    }
    output::show(format, &all, if at == BrowseAt::default() { file_systems } else { folder })
}

fn file_systems(all: &BrowseView) -> String {
    let rows = all.file_systems.iter().map(|one| {
        let (place, size) = (one.place.clone().unwrap_or_default(), one.size_bytes.map(bytes).unwrap_or_default());
        [&one.device, &place, &one.kind, &size, &one.label].map(|text| one_line(text))
    });
    table(["FILE SYSTEM", "IN THE GUEST", "KIND", "SIZE", "LABEL"], rows)
}

fn folder(all: &BrowseView) -> String {
    let rows = all.entries.iter().map(|one| {
        let [size, changed] =
            [one.size_bytes.map(bytes), one.changed.map(output::time)].map(|text| or_dash(text.as_deref()));
        [output::word(&one.kind), size, changed, one_line(&one.name)]
    });
    table(["KIND", "SIZE", "CHANGED", "NAME"], rows)
}
