//! The viewers that are signed in. Sessions and their passwords are only in the memory of this process.

use milena_client::Login;
use milena_http::logins::{self, LoginAttempts, new_token};

/// As whom a browser sees the cluster.
#[derive(Clone)]
pub(crate) struct SignedIn {
    /// The value of the cookie; empty where the console has no logins.
    pub id: String,
    /// Empty without a login.
    pub user: String,
    pub login: Option<Login>,
    /// Every form carries it. Pages of other sites cannot read it.
    pub form_token: String,
}

impl SignedIn {
    pub fn new(user: &str, login: Option<Login>) -> Self {
        Self { id: new_token(), user: user.to_owned(), login, form_token: new_token() }
    }
}

pub(crate) struct Sessions {
    /// Of all browsers without a session.
    pub anonymous: SignedIn,
    pub open: logins::Sessions<SignedIn>,
    pub attempts: LoginAttempts,
}

impl Sessions {
    pub fn new() -> Self {
        Self {
            anonymous: SignedIn { id: String::new(), ..SignedIn::new("", None) },
            open: logins::Sessions::default(),
            attempts: LoginAttempts::default(),
        }
    }
}
