//! Random versions of a schema, in which each field knows where its data comes from.

use fastrand::Rng;

const TYPES: usize = 4;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Text,
    Number,
    Texts,
    /// A type with a higher index, once or as the item of an array.
    Record(usize),
    Records(usize),
}

#[derive(Clone)]
pub(super) struct Field {
    pub(super) origin: usize,
    pub(super) name: String,
    pub(super) aliases: Vec<String>,
    pub(super) number: usize,
    pub(super) kind: Kind,
    pub(super) is_tagged: bool,
}

/// The fields of each type. The first type is that of the records.
#[derive(Clone)]
pub(super) struct Version(pub(super) [Vec<Field>; TYPES]);

/// One use of a field without parts.
pub(super) struct Leaf {
    pub(super) origin: usize,
    pub(super) name: String,
    pub(super) path: String,
    pub(super) kind: Kind,
}

impl Version {
    pub(super) fn leaves(&self) -> Vec<Leaf> {
        self.leaves_of(0, "$")
    }

    fn leaves_of(&self, record: usize, path: &str) -> Vec<Leaf> {
        let of_field = |Field { origin, name, kind, .. }: &Field| {
            let leaf = |path| vec![Leaf { origin: *origin, name: name.clone(), path, kind: *kind }];
            match *kind {
                Kind::Text | Kind::Number => leaf(format!("{path}.{name}")),
                Kind::Texts => leaf(format!("{path}.{name}[*]")),
                Kind::Record(inner) => self.leaves_of(inner, &format!("{path}.{name}")),
                Kind::Records(inner) => self.leaves_of(inner, &format!("{path}.{name}[*]")),
            }
        };
        self.0[record].iter().flat_map(of_field).collect()
    }
}

struct Author<'a> {
    rng: &'a mut Rng,
    version: Version,
    dropped: Vec<Field>,
    /// The source of names, numbers and origins.
    count: usize,
}

impl Author<'_> {
    fn fresh(&mut self, kind: Kind) -> Field {
        self.count += 1;
        let name = format!("f{}", self.count);
        Field { origin: self.count, name, aliases: Vec::new(), number: self.count, kind, is_tagged: false }
    }

    fn add(&mut self, record: usize) {
        let kind = match self.rng.u8(..8) {
            0 | 1 if record + 1 < TYPES => Kind::Record(self.rng.usize(record + 1..TYPES)),
            2 if record + 1 < TYPES => Kind::Records(self.rng.usize(record + 1..TYPES)),
            3 => Kind::Texts,
            4 | 5 => Kind::Number,
            _ => Kind::Text,
        };
        let field = self.fresh(kind);
        self.version.0[record].push(field);
    }

    /// Puts a field into any type that may have it, as a new field for its format.
    fn place(&mut self, field: Field, keeps_name: bool) {
        let record = match field.kind {
            Kind::Record(inner) | Kind::Records(inner) => self.rng.usize(..inner),
            _ => self.rng.usize(..TYPES),
        };
        let new = self.fresh(field.kind);
        let name = if keeps_name { field.name } else { new.name.clone() };
        self.version.0[record].push(Field { origin: field.origin, name, ..new });
    }

    fn change(&mut self) {
        let record = if self.rng.bool() { 0 } else { self.rng.usize(..TYPES) };
        let choice = self.rng.u8(..8);
        if choice == 0
            && let Some(field) = self.dropped.pop()
        {
            return self.place(field, false);
        }
        // No type gets empty.
        if choice <= 2 || self.version.0[record].len() < 2 {
            return self.add(record);
        }
        let index = self.rng.usize(..self.version.0[record].len());
        let field = self.version.0[record].remove(index);
        let new = self.fresh(field.kind);
        match choice {
            3 => self.dropped.push(field),
            4 => self.version.0[record].push(Field { origin: field.origin, ..new }),
            5 => self.version.0[record].push(Field {
                name: new.name,
                aliases: vec![field.name.clone()],
                ..field
            }),
            _ => self.place(field, choice == 6),
        }
    }
}

pub(super) fn evolve(rng: &mut Rng, count: usize) -> Vec<Version> {
    let mut author = Author { rng, version: Version(Default::default()), dropped: Vec::new(), count: 0 };
    for record in [0, 0, 0, 1, 1, 2, 2, 3, 3] {
        author.add(record);
    }
    let mut next = || {
        (0..author.rng.u8(1..4)).for_each(|_| author.change());
        author.version.clone()
    };
    (0..count).map(|_| next()).collect()
}

/// Tags a field in the first of these versions. In the others, the author sometimes forgets it.
pub(super) fn tag(rng: &mut Rng, versions: &mut [Version], origin: usize) {
    for (index, version) in versions.iter_mut().enumerate() {
        for field in version.0.iter_mut().flatten().filter(|field| field.origin == origin) {
            field.is_tagged = index == 0 || rng.u8(..4) != 0;
        }
    }
}
