//! Bindings generated from `wit/`.

wasmtime::component::bindgen!({
    path: "../../wit",
    world: "module-with-packed-path",
    imports: { default: trappable },
});

pub(super) mod rule {
    wasmtime::component::bindgen!({
        path: "../../wit",
        world: "rule",
        // Records are then copied only once, into the rule's memory.
        ownership: Borrowing { duplicate_if_necessary: true },
        imports: { default: trappable },
        with: { "verbatim:produce/trace": super::verbatim::produce::trace },
    });
}

pub(super) mod registry {
    wasmtime::component::bindgen!({
        path: "../../wit/deps/registry",
        world: "imports",
        imports: { default: trappable },
    });
}
