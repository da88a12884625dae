//! A rule's declaration that it changes or drops records. It is a custom section of the component, so that it needs nothing of
//! the rule's language, and hosts that do not know it load the rule as well.

use wasmparser::{Parser, Payload};

const NAME: &str = "verbatim:rewrites";
/// The id of a custom section, its length, and the length of its name.
const HEADER: [u8; 3] = [0, 18, 17];

/// Marks a component as one that changes or drops records. A host then deploys it only to topics that allow this.
pub fn declare_rewrites(component: &mut Vec<u8>) {
    component.extend(HEADER.iter().chain(NAME.as_bytes()));
}

/// Returns true if a component has this mark.
pub(crate) fn declares_rewrites(component: &[u8]) -> bool {
    let mut payloads = Parser::new(0).parse_all(component).map_while(Result::ok);
    payloads.any(|payload| matches!(payload, Payload::CustomSection(section) if section.name() == NAME))
}
