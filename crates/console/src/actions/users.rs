//! Sets the password of a user, and deletes a user.

use maud::html;
use milena_admin::users::{self, Change};
use milena_security::{DEFAULT_ITERATIONS, ScramHash};

use super::proposal::{ActionForm, ProposedAction, check_typed};
use crate::html::{Tone, input, notice};
use crate::http::{PageError, PageResult, url};
use crate::visit::Visit;

pub(super) fn password_form(visit: &Visit<'_>) -> ActionForm {
    let title = "Add a user, or set a new password".to_owned();
    ActionForm { title, fields: input(visit.params, "Name", "user", ""), at_once: None }
}

/// The preview asks for the password, so that no page has to contain it.
pub(super) async fn set_password<'a>(visit: &'a Visit<'_>) -> PageResult<ProposedAction<'a>> {
    let (params, name) = (visit.params, visit.params.required("user")?);
    let exists = !users::describe(visit.client, &[name.to_owned()]).await?.is_empty();
    if !exists && name.trim() != name {
        return Err(PageError::invalid("the name begins or ends with a space"));
    }
    let effect = html! {
        @if exists {
            (notice(Tone::Warning, &format!("the user {name} exists; its present password will no longer work")))
        } @else {
            p { "The user " b { (name) } " will be able to log in with SCRAM." }
        }
        @for (label, field) in [("Password", "password"), ("The same again", "again")] {
            label { (label) input type="password" name=(field) autocomplete="new-password" required; }
        }
    };
    Ok(ProposedAction {
        effect,
        command: visit.command("security user add", &[name]),
        next: url("access", &[]),
        run: Box::pin(async move {
            let password = params.required("password")?;
            if password != params.text("again") {
                return Err(PageError::invalid("the two passwords differ"));
            }
            let set = |hash| Change::Set { hash, iterations: DEFAULT_ITERATIONS, password: password.into() };
            users::alter(visit.client, name, &ScramHash::ALL.map(set)).await?;
            Ok(format!("User {name} can log in with the new password."))
        }),
    })
}

pub(super) async fn delete<'a>(visit: &'a Visit<'_>) -> PageResult<ProposedAction<'a>> {
    let name = visit.params.required("user")?;
    check_typed(visit.params, name, "delete this user")?;
    let found = users::describe(visit.client, &[name.to_owned()]).await?.pop();
    let (_, credentials) = found.ok_or_else(|| PageError::missing(format!("there is no user {name}")))?;
    let changes: Vec<_> = credentials.iter().map(|(hash, _)| Change::Remove(*hash)).collect();
    let effect = html! {
        (notice(Tone::Warning, &format!("the user {name} will no longer be able to log in; its entries in the ACLs stay")))
        @if visit.session.user == name { (notice(Tone::Warning, "you are signed in as this user")) }
    };
    Ok(ProposedAction {
        effect,
        command: visit.command("security user remove", &[name]),
        next: url("access", &[]),
        run: Box::pin(async move {
            users::alter(visit.client, name, &changes).await?;
            Ok(format!("User {name} is deleted."))
        }),
    })
}
