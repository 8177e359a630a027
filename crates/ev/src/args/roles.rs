//! Roles, as people type them: of users, and of tokens.

use clap::{Args, ValueEnum};
use ev_api::pool::Role;
use ev_api::user::{LABEL, RoleOn};

use super::values::interval;

/// What a user may do.
#[derive(Debug, Args)]
pub struct RoleArgs {
    /// viewer, operator or administrator. With :VM, the role is for that VM only. With :label=LABEL, it is for all VMs
    /// with that label. Can be given several times
    #[arg(long = "role", value_name = "ROLE[:VM]", required = true, value_parser = role_on)]
    pub roles: Vec<RoleOn>,
}

#[derive(Debug, Args)]
pub struct TokenArgs {
    /// The name that `ev token-list` shows, such as that of the program
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    pub name: String,
    /// What the token allows
    #[arg(long, value_enum, default_value_t = RoleArg::Administrator)]
    pub role: RoleArg,
    /// The only VM for which the role is valid; without it, the whole pool
    #[arg(long)]
    pub vm: Option<String>,
    /// The role is valid for all VMs with this label
    #[arg(long, conflicts_with = "vm")]
    pub label: Option<String>,
    /// The token ends after this time
    #[arg(long, value_name = "TIME", value_parser = interval, default_value = "90d")]
    pub valid: u64,
    /// The token works only from this network or address. Can be given several times
    #[arg(long, value_name = "NETWORK")]
    pub from: Vec<String>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum RoleArg {
    Viewer,
    Operator,
    Administrator,
}

impl TokenArgs {
    /// What the role is valid for, as the API names it. `None`: the whole pool.
    #[must_use]
    pub fn object(&self) -> Option<String> {
        self.vm.clone().or_else(|| self.label.as_ref().map(|label| format!("{LABEL}{label}")))
    }
}

impl From<RoleArg> for Role {
    fn from(role: RoleArg) -> Self {
        match role {
            RoleArg::Viewer => Self::Viewer,
            RoleArg::Operator => Self::Operator,
            RoleArg::Administrator => Self::Administrator,
        }
    }
}

/// `operator`, `operator:db01` for one VM, or `operator:label=shop` for all VMs with a label.
fn role_on(text: &str) -> Result<RoleOn, String> {
    let (role, on) = text.split_once(':').map_or((text, None), |(role, on)| (role, Some(on)));
    let role = RoleArg::from_str(role.trim(), true)
        .map_err(|_| format!("{role:?} is no role: there are viewer, operator and administrator"))?;
    Ok(RoleOn { role: role.into(), vm: on.map(str::to_owned) })
}
