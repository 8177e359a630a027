//! Gives restic the location and the secrets of a target, through its environment and through files in its jail.

mod folder;
mod share;
mod ssh;

use std::path::Path;

use ev_backup::location::{Kind, Location};
use ev_backup::order::{Cause, Target};

pub use self::folder::Folder;
use crate::failure::{Result, fail};
use crate::restic::jail::{self, Plan};

/// The variables of evd that apply to a target without a proxy of its own.
const PROXY_VARIABLES: [&str; 6] = ["HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy", "NO_PROXY", "no_proxy"];
const REGION_VARIABLE: &str = "AWS_DEFAULT_REGION";

#[derive(Default)]
pub struct Access {
    pub environment: Vec<(&'static str, String)>,
    pub arguments: Vec<String>,
    /// `None`: restic talks to the server itself.
    pub folder: Option<Folder>,
}

/// An empty text counts as none.
fn given(text: &Option<String>) -> Option<&str> {
    text.as_deref().filter(|text| !text.is_empty())
}

/// `hidden` is a folder in memory that restic does not see.
pub fn access(target: &Target, location: &Location, plan: &mut Plan, hidden: &Path) -> Result<Access> {
    if target.key.is_empty() {
        return fail(Cause::WrongKey, "the recovery key is empty");
    }
    let mut access = Access::default();
    match location.kind() {
        Kind::Folder => access.folder = Some(Folder::attach(location, location.path().into(), plan)?),
        Kind::Nfs | Kind::Smb => {
            access.folder = Some(Folder::attach(location, share::mount(target, location, hidden)?, plan)?);
            // The signals with which Go interrupts its threads can make calls fail on a share.
            access.environment.push(("GODEBUG", "asyncpreemptoff=1".to_owned()));
        }
        Kind::Sftp => ssh::prepare(target, location, plan)?,
        Kind::S3 => {
            access.add_s3(target)?;
            access.add_web(target, plan)?;
        }
        Kind::Rest => {
            location.socket().map_or(Ok(()), |socket| plan.show(Path::new(socket)))?;
            access.add_web(target, plan)?;
        }
    }
    let repository = match access.folder {
        Some(_) => jail::REPOSITORY.to_owned(),
        None => location.for_restic(given(&target.user), given(&target.secret)),
    };
    access.environment.extend([("RESTIC_REPOSITORY", repository), ("RESTIC_PASSWORD", target.key.clone())]);
    Ok(access)
}

impl Access {
    fn add_s3(&mut self, target: &Target) -> Result<()> {
        // restic would ask the metadata service of a cloud for keys.
        let Some((user, secret)) = given(&target.user).zip(given(&target.secret)) else {
            return fail(Cause::Other, "an S3 target needs an access key and a secret key");
        };
        self.environment.extend([("AWS_ACCESS_KEY_ID", user.to_owned()), ("AWS_SECRET_ACCESS_KEY", secret.to_owned())]);
        let region = given(&target.region).map(str::to_owned).or(std::env::var(REGION_VARIABLE).ok());
        self.environment.extend(region.map(|region| (REGION_VARIABLE, region)));
        self.arguments.extend(target.is_virtual_host.then(|| "--option=s3.bucket-lookup=dns".to_owned()));
        Ok(())
    }

    fn add_web(&mut self, target: &Target, plan: &Plan) -> Result<()> {
        if let Some(trust) = given(&target.trust) {
            self.arguments.push(format!("--cacert={}", plan.give("trust", trust)?));
        }
        match given(&target.proxy) {
            Some(proxy) => self.environment.extend(["HTTPS_PROXY", "HTTP_PROXY"].map(|name| (name, proxy.to_owned()))),
            None => {
                let inherited = PROXY_VARIABLES.into_iter().filter_map(|name| Some((name, std::env::var(name).ok()?)));
                self.environment.extend(inherited);
            }
        }
        Ok(())
    }
}
