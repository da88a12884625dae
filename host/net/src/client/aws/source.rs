//! Finds credentials in the places where AWS's tools look for them.

use super::credentials::Credentials;
use super::environment::{Environment, Profile};
use super::metadata;
use super::roles::{Role, Roles};
use crate::client::failure::Failure;

/// Maximum number of profiles that refer to each other.
const PROFILES_MAX: usize = 8;

/// Unsupported settings of profiles without keys.
const UNSUPPORTED: [&str; 8] = [
    "credential_process",
    "credential_source",
    "login_session",
    "mfa_serial",
    "sso_account_id",
    "sso_session",
    "sso_start_url",
    "web_identity_token_file",
];

/// The configured sources of credentials.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) environment: Environment,
    /// The keys that are configured together with the role.
    pub(super) keys: Option<Credentials>,
    pub(super) profile: Option<String>,
    pub(super) role: Option<Role>,
    pub(super) roles: Roles,
}

impl Source {
    /// Returns valid credentials. A named profile or role has no substitute: other credentials could belong
    /// to another user.
    pub(super) async fn find(&self) -> Result<Credentials, Failure> {
        let found = match (&self.keys, &self.profile) {
            (Some(keys), _) => keys.clone(),
            (None, Some(name)) => self.of_profile(name).await?.ok_or_else(|| without_keys(name))?,
            (None, None) => self.of_environment().await?,
        };
        match &self.role {
            Some(role) => self.roles.assume(role, &found).await,
            None => Ok(found),
        }
    }

    async fn of_environment(&self) -> Result<Credentials, Failure> {
        let variable = |name: &str| self.environment.get(name);
        let names = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];
        if let Some(found) = Credentials::new(variable, names) {
            return Ok(found);
        }
        if let (Some(file), Some(arn)) = (variable("AWS_WEB_IDENTITY_TOKEN_FILE"), variable("AWS_ROLE_ARN")) {
            let role = Role::new(arn, variable("AWS_ROLE_SESSION_NAME"), None);
            return self.roles.assume_with_token(&role, file).await;
        }
        let name = self.environment.profile();
        if variable("AWS_PROFILE").is_some() || self.environment.read_profile(name)?.is_some() {
            match self.of_profile(name).await? {
                Some(found) => return Ok(found),
                None if variable("AWS_PROFILE").is_some() => return Err(without_keys(name).into()),
                None => {}
            }
        }
        match metadata::of_container(&self.environment, self.roles.tls().ok()).await? {
            Some(found) => Ok(found),
            None => metadata::of_instance(&self.environment).await,
        }
    }

    /// Follows references between profiles to one with keys, then assumes their roles in reverse order.
    async fn of_profile(&self, name: &str) -> Result<Option<Credentials>, Failure> {
        let mut roles = Vec::new();
        let mut name = name.to_owned();
        let profile = loop {
            let profile = self.environment.read_profile(&name)?;
            let profile = profile.ok_or_else(|| format!("there is no profile `{name}`"))?;
            let (Some(arn), Some(source)) = (profile.get("role_arn"), profile.get("source_profile")) else {
                break profile;
            };
            if roles.len() == PROFILES_MAX {
                return Err(format!(
                    "more than {PROFILES_MAX} profiles refer to each other, one is `{name}`"
                )
                .into());
            }
            refuse_unsupported(&profile, &name)?;
            roles.push(Role::new(arn, profile.get("role_session_name"), profile.get("external_id")));
            if source == name {
                break profile;
            }
            name = source.to_owned();
        };
        let names = ["aws_access_key_id", "aws_secret_access_key", "aws_session_token"];
        let Some(mut found) = Credentials::new(|name| profile.get(name), names) else {
            return Ok(refuse_unsupported(&profile, &name).map(|()| None)?);
        };
        while let Some(role) = roles.pop() {
            found = self.roles.assume(&role, &found).await?;
        }
        Ok(Some(found))
    }
}

fn refuse_unsupported(profile: &Profile, name: &str) -> Result<(), String> {
    match UNSUPPORTED.iter().find(|setting| profile.get(setting).is_some()) {
        Some(setting) => Err(format!("profile `{name}` has {setting}, which is not supported")),
        None => Ok(()),
    }
}

fn without_keys(profile: &str) -> String {
    format!("profile `{profile}` has no aws_access_key_id with aws_secret_access_key")
}
