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
        imports: { default: trappable },
        with: { "verbatim:produce/trace": super::verbatim::produce::trace },
    });
}
