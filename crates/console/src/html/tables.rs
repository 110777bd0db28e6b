//! Tables, sorted and cut into pages on the server.

use maud::{Markup, html};

use super::units::count;
use crate::http::PageRequest;

const ROWS: usize = 100;

/// A table, or the text `empty` if it has no rows. A heading that begins with `#` marks a column of numbers.
pub(crate) fn table(label: &str, headings: &[&str], empty: &str, rows: Markup) -> Markup {
    let headings = html! { @for it in headings { th.n[it.starts_with('#')] scope="col" { (it.trim_start_matches('#')) } } };
    framed(label, headings, empty, rows)
}

/// A table whose headings may sort it: each such heading has its value of the field `sort`.
pub(crate) fn sortable_table(
    asked: &PageRequest,
    label: &str,
    headings: &[(&str, Option<&str>)],
    empty: &str,
    rows: Markup,
) -> Markup {
    let headings = html! {
        @for (heading, sort) in headings {
            @let (text, is_number) = (heading.trim_start_matches('#'), heading.starts_with('#'));
            @let order = if is_number { "descending" } else { "ascending" };
            th.n[is_number] scope="col" aria-sort=[(*sort == Some(asked.params.text("sort"))).then_some(order)] {
                @if let Some(sort) = sort { a href=(asked.with(&[("sort", sort), ("page", "")])) { (text) } } @else { (text) }
            }
        }
    };
    framed(label, headings, empty, rows)
}

fn framed(label: &str, headings: Markup, empty: &str, rows: Markup) -> Markup {
    html! {
        @if rows.0.is_empty() {
            p.card.empty { (empty) }
        } @else {
            div.table role="region" aria-label=(label) tabindex="0" { table { thead { tr { (headings) } } tbody { (rows) } } }
        }
    }
}

/// The rows of the requested page, and links to the pages beside it.
pub(crate) fn paged<'a, T>(asked: &PageRequest, rows: &'a [T]) -> (&'a [T], Markup) {
    let (range, links) = page_of(asked, rows.len());
    (&rows[range], links)
}

fn page_of(asked: &PageRequest, rows: usize) -> (std::ops::Range<usize>, Markup) {
    let pages = rows.div_ceil(ROWS).max(1);
    let page = asked.params.text("page").parse().unwrap_or(1).clamp(1, pages);
    let range = (page - 1) * ROWS..rows.min(page * ROWS);
    let to = |page: usize| asked.with(&[("page", &page.to_string())]);
    let links = html! {
        @if pages > 1 {
            nav.buttons.pages aria-label="Pages" {
                span.muted { (count(range.start + 1)) "–" (count(range.end)) " of " (count(rows)) }
                @if page > 1 { a.button rel="prev" href=(to(page - 1)) { "Previous" } }
                @if page < pages { a.button rel="next" href=(to(page + 1)) { "Next" } }
            }
        }
    };
    (range, links)
}
