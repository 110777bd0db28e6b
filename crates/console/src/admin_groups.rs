//! The groups of a cluster, for the pages.

use milena_admin::groups;
use milena_client::Client;

use crate::options::{GroupFacts, GroupReply, GroupSource, MemberFacts};

/// Groups as `milena group` sees them.
pub struct AdminGroups;

impl GroupSource for AdminGroups {
    fn list<'a>(&self, client: &'a Client) -> GroupReply<'a, Vec<GroupFacts>> {
        let facts = |it: groups::Listing| GroupFacts {
            id: it.id,
            state: it.state,
            kind: it.kind.to_lowercase(),
            members: Vec::new(),
        };
        Box::pin(async move { Ok(groups::list(client, &[], &[]).await?.into_iter().map(facts).collect()) })
    }

    fn describe<'a>(&self, client: &'a Client, group: &'a str) -> GroupReply<'a, GroupFacts> {
        let member = |it: groups::Member| MemberFacts {
            id: it.id,
            client: it.client,
            host: it.host.trim_start_matches('/').to_owned(),
            assignment: it.assignment,
        };
        Box::pin(async move {
            let it = groups::describe_any(client, group).await?;
            let kind = it.kind.name().to_owned();
            Ok(GroupFacts {
                id: it.id,
                state: it.state,
                kind,
                members: it.members.into_iter().map(member).collect(),
            })
        })
    }
}
