//! Tells a mirror the expired offsets of groups, and the starts of those that have never committed.

use milena_group::{Groups, OffsetKind, OffsetToCommit};
use milena_metadata::Image;
use milena_reports::unlisted::{UnlistedGroup, UnlistedOffset, UnlistedPage, UnlistedQuery};
use milena_security::ResourceType;
use milena_wire::Uuid;

/// Most groups of a page.
const GROUPS: usize = 1_000;
/// A page ends with the group that reaches this many offsets.
const OFFSETS: usize = 10_000;

pub(crate) fn page(
    (groups, image): (&Groups, &Image),
    query: &UnlistedQuery,
    describes: impl Fn(ResourceType, &str) -> bool,
) -> UnlistedPage {
    let shown = |(kind, it): (OffsetKind, OffsetToCommit)| {
        let topic = image.present_name(Uuid(it.topic_id.0), &it.topic)?.to_owned();
        let OffsetToCommit { partition, offset, leader_epoch, metadata, .. } = it;
        let is_start = kind == OffsetKind::Start;
        describes(ResourceType::Topic, &topic).then_some(UnlistedOffset {
            topic,
            partition,
            offset,
            leader_epoch,
            metadata,
            is_start,
        })
    };
    let (mut page, mut count) = (UnlistedPage::default(), 0);
    let ids: &mut dyn Iterator<Item = &str> = match query {
        UnlistedQuery::After(after) => &mut groups.unlisted_groups(after.as_deref()),
        UnlistedQuery::Group(id) => &mut std::iter::once(id.as_str()),
    };
    // The last id of a page must be one that the client may see.
    for id in ids.filter(|id| describes(ResourceType::Group, id)) {
        let offsets = Vec::from_iter(groups.unlisted_offsets(id).into_iter().filter_map(shown));
        count += offsets.len();
        page.groups.push(UnlistedGroup { id: id.to_owned(), subscribes: groups.subscribes(id), offsets });
        if page.groups.len() == GROUPS || count >= OFFSETS {
            page.last = Some(id.to_owned());
            break;
        }
    }
    page
}
