//! Boxes and arrows as SVG, in rows from top to bottom.

use std::collections::BTreeSet;

use maud::{Markup, html};

use crate::http::url;

/// Most boxes and most arrows of a diagram.
const MOST: usize = 300;
/// Longer labels lose their middle.
const LABEL_CHARS: usize = 44;
const CHAR_WIDTH: usize = 7;
const BOX_HEIGHT: usize = 40;
const ROW_HEIGHT: usize = 72;
const GAP: usize = 16;

/// A directed graph.
#[derive(Default)]
pub(crate) struct Diagram {
    boxes: Vec<Labelled>,
    arrows: BTreeSet<(usize, usize)>,
}

struct Labelled {
    name: String,
    note: String,
    is_topic: bool,
}

/// Where a box stands, or where an arrow passes a row.
#[derive(Clone, Copy)]
struct Place {
    row: usize,
    width: usize,
    centre: usize,
}

impl Diagram {
    /// The box of a step of processing. A name has one box, with its first note.
    pub fn step(&mut self, name: &str, note: &str) -> usize {
        self.add(name, note, false)
    }

    /// As [`Self::step`], for a topic, whose box links to its page.
    pub fn topic(&mut self, name: &str, note: &str) -> usize {
        self.add(name, note, true)
    }

    pub fn arrow(&mut self, from: usize, to: usize) {
        if from != to {
            self.arrows.insert((from, to));
        }
    }

    pub fn draw(&self, label: &str) -> Markup {
        if self.boxes.len().max(self.arrows.len()) > MOST {
            return html! { p.card.empty { (label) " is too large to draw." } };
        }
        let boxes = self.rows().into_iter().zip(&self.boxes);
        let mut places: Vec<_> = boxes.map(|(row, it)| Place { row, width: it.width(), centre: 0 }).collect();
        let routes: Vec<_> = self.arrows.iter().map(|arrow| route(*arrow, &mut places)).collect();
        let (width, height) = arrange(&mut places, &routes);
        html! {
            div.card.diagram role="region" aria-label=(label) tabindex="0" {
                svg width=(width) height=(height) {
                    @for (route, (from, _)) in routes.iter().zip(&self.arrows) { path d=(path(route, route[0] == *from, &places)) {} }
                    @for (it, place) in self.boxes.iter().zip(&places) {
                        @if it.is_topic { a href=(url("topic", &[("topic", &it.name)])) { (it.draw(*place)) } } @else { g { (it.draw(*place)) } }
                    }
                }
            }
        }
    }

    fn add(&mut self, name: &str, note: &str, is_topic: bool) -> usize {
        let known = self.boxes.iter().position(|it| it.is_topic == is_topic && it.name == name);
        if known.is_none() && self.boxes.len() <= MOST {
            self.boxes.push(Labelled { name: name.to_owned(), note: note.to_owned(), is_topic });
        }
        known.unwrap_or(self.boxes.len() - 1)
    }

    /// The row of each box, below those that point to it. A loop is opened at its first box.
    fn rows(&self) -> Vec<usize> {
        let (mut rows, mut left) = (vec![0; self.boxes.len()], BTreeSet::from_iter(0..self.boxes.len()));
        let mut arrows = self.arrows.clone();
        while let Some(first) = left.first() {
            let targets: BTreeSet<_> = arrows.iter().map(|it| it.1).collect();
            let next = *left.difference(&targets).next().unwrap_or(first);
            left.remove(&next);
            arrows.retain(|&(from, to)| {
                let other = if from == next { to } else { from };
                let is_open = from != next && to != next;
                if !is_open {
                    rows[other] = rows[other].max(rows[next] + 1);
                }
                is_open
            });
        }
        rows
    }
}

impl Labelled {
    fn width(&self) -> usize {
        self.name.chars().count().max(self.note.chars().count()).min(LABEL_CHARS) * CHAR_WIDTH + 2 * GAP
    }

    fn draw(&self, place: Place) -> Markup {
        let (x, y) = (place.centre, place.top());
        html! {
            title { (self.name) " (" (self.note) ")" }
            rect x=(x - place.width / 2) y=(y) width=(place.width) height=(BOX_HEIGHT) rx=(if self.is_topic { 20 } else { 6 }) {}
            text x=(x) y=(y + 17) { (shortened(&self.name)) }
            text.muted x=(x) y=(y + 32) { (shortened(&self.note)) }
        }
    }
}

impl Place {
    fn top(self) -> usize {
        self.row * ROW_HEIGHT + 1
    }
}

/// The places of an arrow from top to bottom. It gets one in each row between its ends, so it crosses no box.
fn route((from, to): (usize, usize), places: &mut Vec<Place>) -> Vec<usize> {
    let (upper, lower) = if places[from].row < places[to].row { (from, to) } else { (to, from) };
    let (first, between) = (places.len(), places[upper].row + 1..places[lower].row);
    places.extend(between.map(|row| Place { row, width: 0, centre: 0 }));
    [upper].into_iter().chain(first..places.len()).chain([lower]).collect()
}

/// Centres each row, in the order of what points to its places. Returns width and height.
fn arrange(places: &mut [Place], routes: &[Vec<usize>]) -> (usize, usize) {
    let mut above = vec![Vec::new(); places.len()];
    routes.iter().flat_map(|it| it.windows(2)).for_each(|pair| above[pair[1]].push(pair[0]));
    let mut rows = vec![Vec::new(); places.iter().map(|it| it.row + 1).max().unwrap_or(1)];
    places.iter().enumerate().for_each(|(at, it)| rows[it.row].push(at));
    let widths: Vec<usize> =
        rows.iter().map(|row| row.iter().map(|at| places[*at].width + GAP).sum()).collect();
    let widest = widths.iter().copied().max().unwrap_or_default();
    for (row, width) in rows.iter_mut().zip(widths) {
        row.sort_by_key(|at| {
            above[*at].iter().map(|it| places[*it].centre).sum::<usize>() / above[*at].len().max(1)
        });
        let mut left = (widest - width + GAP) / 2;
        for at in row {
            places[*at].centre = left + places[*at].width / 2;
            left += places[*at].width + GAP;
        }
    }
    (widest, (rows.len() - 1) * ROW_HEIGHT + BOX_HEIGHT + 2)
}

fn path(route: &[usize], points_down: bool, places: &[Place]) -> String {
    let start = format!("M{} {}", places[route[0]].centre, places[route[0]].top() + BOX_HEIGHT);
    let curves = route.windows(2).map(|pair| {
        let (upper, lower) = (places[pair[0]], places[pair[1]]);
        let (from, bottom, to, top) = (upper.centre, upper.top() + BOX_HEIGHT, lower.centre, lower.top());
        format!("V{bottom}C{from} {} {to} {} {to} {}V{top}", bottom + 20, bottom + 4, top - 6)
    });
    let curves = curves.collect::<Vec<_>>().concat();
    match points_down {
        true => format!("{start}{curves}m-4 -5l4 5l4 -5"),
        false => format!("{start}{curves}{start}m-4 5l4 -5l4 5"),
    }
}

fn shortened(label: &str) -> String {
    let (letters, kept) = (label.chars().count(), LABEL_CHARS / 2);
    if letters <= LABEL_CHARS {
        return label.to_owned();
    }
    label.chars().take(kept - 1).chain(['…']).chain(label.chars().skip(letters - kept)).collect()
}
