//! Who can log in, and who may do what.

use maud::{Markup, html};
use milena_admin::acls;
use milena_admin::users::{self, User};
use milena_security::{Acl, FilterFields, Operation, PatternType, Permission};
use milena_wire::ErrorCode;

use crate::html::{Screen, Tone, action_link, badge, is_found, notice, paged, search, table, tabs};
use crate::http::{PageError, PageResult, url};
use crate::visit::Visit;

pub(crate) async fn users(visit: &Visit<'_>) -> PageResult<Screen> {
    check_may_see(visit).await?;
    let mut all = users::describe(visit.client, &[]).await?;
    all.retain(|(name, _)| is_found(visit.params, name));
    all.sort_by(|one, other| one.0.cmp(&other.0));
    let (shown, pages) = paged(visit.asked, &all);
    let rows = html! { @for it in shown { (user_row(visit, it)) } };
    let body = html! {
        (search(visit.params, "Name"))
        (table("Users", &["User", "Mechanisms", "Actions"], "No users of SCRAM are found.", rows))
        (pages)
        p.muted { "Users in the brokers' settings, certificates and tokens are not listed." }
    };
    Ok(Screen {
        buttons: action_link(visit, "Add a user", "access/password", &[]),
        command: visit.command("security user list", &[]),
        ..screen("Users", body)
    })
}

pub(crate) async fn entries(visit: &Visit<'_>) -> PageResult<Screen> {
    check_may_see(visit).await?;
    let mut all = match acls::find(visit.client, FilterFields::ALL).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => {
            let text =
                "the cluster has no authorizer, so every client may do everything; set authorizer.class.name";
            return Ok(screen("ACLs", notice(Tone::Warning, text)));
        }
        found => found?,
    };
    all.retain(|it| {
        is_found(visit.params, it.principal.as_str()) || is_found(visit.params, &it.resource.name)
    });
    all.sort_by(|one, other| (&one.principal, one).cmp(&(&other.principal, other)));
    let (shown, pages) = paged(visit.asked, &all);
    let rows = html! { @for it in shown { (entry_row(visit, it)) } };
    let headings = ["Principal", "Permission", "Operation", "Resource", "From host", "Actions"];
    let body = html! {
        (search(visit.params, "Principal or resource"))
        (table("ACLs", &headings, "No entries are found.", rows))
        (pages)
        p.muted { "The brokers' super.users and allow.everyone.if.no.acl.found allow more than these entries." }
    };
    Ok(Screen {
        buttons: action_link(visit, "Add an entry", "access/grant", &[]),
        command: visit.command("kafka-acls", &["--list"]),
        ..screen("ACLs", body)
    })
}

async fn check_may_see(visit: &Visit<'_>) -> PageResult {
    visit.check_trusted()?;
    match visit.may(Operation::Describe).await {
        true => Ok(()),
        false => Err(PageError::forbidden("users and ACLs need Describe on the cluster")),
    }
}

fn screen(tab: &str, body: Markup) -> Screen {
    let all = [("Users", "access"), ("ACLs", "access/acls")]
        .map(|(label, page)| (label, url(page, &[]), label == tab));
    Screen::new("Access", html! { (tabs("Access", &all)) (body) })
}

fn user_row(visit: &Visit<'_>, (name, credentials): &User) -> Markup {
    let mechanisms: Vec<_> = credentials.iter().map(|(hash, _)| hash.mechanism()).collect();
    html! {
        tr {
            td.name { (name) }
            td { (mechanisms.join(", ")) }
            td { div.buttons {
                (action_link(visit, "New password", "access/password", &[("user", name)]))
                (action_link(visit, "Delete", "access/delete", &[("user", name)]))
            } }
        }
    }
}

fn entry_row(visit: &Visit<'_>, acl: &Acl) -> Markup {
    let resource = &acl.resource;
    let tone = if acl.permission == Permission::Deny { Tone::Warning } else { Tone::Plain };
    let fields = [
        ("principal", acl.principal.as_str()),
        ("permission", acl.permission.title()),
        ("operation", acl.operation.title()),
        ("type", resource.kind.title()),
        ("pattern", resource.pattern.title()),
        ("name", &resource.name),
        ("host", acl.host.as_str()),
    ];
    html! {
        tr {
            td.name { (acl.principal.as_str()) }
            td { (badge(tone, acl.permission.title())) }
            td { (acl.operation.title()) }
            td.name {
                span.muted { (resource.kind.title()) @if resource.pattern == PatternType::Prefixed { " with prefix" } }
                " " (resource.name)
            }
            td { (acl.host.as_str()) }
            td { (action_link(visit, "Remove", "access/revoke", &fields)) }
        }
    }
}
