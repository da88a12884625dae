//! Relates the messages of Protobuf files, each of which can be the type of a whole record or of a field.

use std::collections::BTreeSet;

use super::fields::simple;
use super::keys::Masks;
use super::position::Position;
use super::shape::{Label, Shape};
use super::states::States;

/// What the other types of record mean for records of one message.
pub(super) struct Relatives<'a> {
    /// The position of these records. If a version has put their message into an envelope, it has the masks from there too.
    pub(super) top: Position,
    /// The other messages that were whole records. In an envelope, they keep their masks.
    pub(super) wrapped: BTreeSet<&'a str>,
    /// The masks whose fields another type of record has.
    pub(super) matched: BTreeSet<usize>,
}

/// Returns the types that records of this message have in each version. Other formats have no message.
pub(super) fn roots(shapes: &[&Shape], message: Option<&str>) -> Vec<Vec<usize>> {
    let Some(message) = message else {
        return shapes
            .iter()
            .map(|shape| if shape.outermost.is_empty() { vec![0] } else { shape.outermost.clone() })
            .collect();
    };
    let same = Vec::from_iter(shapes.iter().map(|shape| find(shape, message)));
    let with_it = shapes.iter().zip(&same).filter(|(_, node)| node.is_some());
    let others = BTreeSet::from_iter(with_it.flat_map(|(shape, _)| names(shape)));
    let of_version = |(shape, same): (&&Shape, &Option<usize>)| match same {
        Some(node) => vec![*node],
        None if shape.outermost.is_empty() => vec![0],
        // It may have had the name of any message that never occurs beside it.
        None => {
            shape.outermost.iter().copied().filter(|node| !others.contains(name_of(shape, *node))).collect()
        }
    };
    shapes.iter().zip(&same).map(of_version).collect()
}

pub(super) fn relatives<'a>(
    shapes: &[&'a Shape],
    message: Option<&str>,
    masks: &Masks,
) -> Result<Relatives<'a>, String> {
    let mut found =
        Relatives { top: Position::top(masks), wrapped: BTreeSet::new(), matched: BTreeSet::new() };
    let Some(own) = message.map(simple) else { return Ok(found) };
    let all = shapes.iter().flat_map(|shape| shape.outermost.iter().map(|node| name_of(shape, *node)));
    found.wrapped.extend(all);
    let was_whole_record = found.wrapped.remove(own);
    for shape in shapes {
        for &root in shape.outermost.iter().filter(|root| name_of(shape, **root) != own) {
            search(shape, root, masks, &mut |node, position| {
                found.matched.extend(&position.ended);
                if was_whole_record && name_of(shape, node) == own {
                    found.top = std::mem::take(&mut found.top).joined(masks, position);
                }
            })?;
        }
    }
    Ok(found)
}

/// Visits each type within a message at each of its positions.
fn search(
    shape: &Shape,
    root: usize,
    masks: &Masks,
    visit: &mut dyn FnMut(usize, &Position),
) -> Result<(), String> {
    let mut states = States::new((root, Position::top(masks)));
    while let Some((node, position)) = states.visit()? {
        let tags = Vec::from_iter(shape.nodes.get(node).into_iter().flat_map(|node| &node.tags));
        visit(node, &position.clone().tagged(masks, &tags));
        for (label, part) in shape.edges(node) {
            let next = match label {
                Label::Branch => position.clone(),
                Label::Field(field) => {
                    position.step(masks, &[&field.name], &[]).tagged(masks, &Vec::from_iter(&field.tags))
                }
                Label::Items | Label::Values => position.step(masks, &[], &[]),
            };
            states.number((*part, next));
        }
    }
    Ok(())
}

fn find(shape: &Shape, message: &str) -> Option<usize> {
    let mut nodes = (0..shape.nodes.len()).filter(|_| !shape.outermost.is_empty());
    let exact = nodes.clone().find(|node| shape.name(*node) == Some(message));
    exact.or_else(|| nodes.find(|node| name_of(shape, *node) == simple(message)))
}

fn names(shape: &Shape) -> impl Iterator<Item = &str> {
    shape.nodes.iter().filter_map(|node| node.name.as_deref().map(simple))
}

pub(super) fn name_of(shape: &Shape, node: usize) -> &str {
    simple(shape.name(node).unwrap_or_default())
}
