//! Checks the initial size of memories and tables against the limits for modules.

use verbatim_engine::Limits;
use wasmparser::{Instance, Parser, Payload};

use super::Problem;

const MIB: u64 = 1 << 20;

/// The initial resources of a core module.
#[derive(Default)]
struct Needs {
    memory_bytes: u64,
    table_elements: u64,
}

pub(super) fn problems(component: &[u8], limits: Limits) -> Vec<Problem> {
    let Limits { memory_bytes, table_elements, .. } = limits;
    let memory_max = u64::try_from(memory_bytes);
    let table_max = u64::try_from(table_elements);
    let Needs { memory_bytes, table_elements } = needs(component);
    let mut problems = Vec::new();
    if memory_max.is_ok_and(|most| memory_bytes > most) {
        let found = memory_bytes.div_ceil(MIB);
        let most = memory_max.unwrap_or_default() / MIB;
        let problem = format!("its initial memory is {found} MiB, expected at most {most} MiB");
        problems.push(Problem::new(
            problem,
            "reduce its static data, and link it with less initial memory, or raise --module-memory",
        ));
    }
    if table_max.is_ok_and(|most| table_elements > most) {
        let most = table_max.unwrap_or_default();
        let problem =
            format!("the initial size of a table is {table_elements} elements, expected at most {most}");
        problems.push(Problem::new(problem, "build it with optimization to reduce the number of functions"));
    }
    problems
}

/// Returns the total initial memory of all core instances and the size of the largest table. Returns zeros for a
/// component that contains other components: which of their modules are used is known only when it is started.
fn needs(component: &[u8]) -> Needs {
    let mut modules = Vec::<Needs>::new();
    let mut all = Needs::default();
    for payload in Parser::new(0).parse_all(component).map_while(Result::ok) {
        match payload {
            Payload::ComponentSection { .. } => return Needs::default(),
            Payload::ModuleSection { .. } => modules.push(Needs::default()),
            Payload::MemorySection(memories) => {
                let Some(module) = modules.last_mut() else { continue };
                for memory in memories.into_iter().map_while(Result::ok) {
                    let page = 1_u64.checked_shl(memory.page_size_log2()).unwrap_or(u64::MAX);
                    module.memory_bytes =
                        module.memory_bytes.saturating_add(memory.initial.saturating_mul(page));
                }
            }
            Payload::TableSection(tables) => {
                let Some(module) = modules.last_mut() else { continue };
                for table in tables.into_iter().map_while(Result::ok) {
                    module.table_elements = module.table_elements.max(table.ty.initial);
                }
            }
            Payload::InstanceSection(instances) => {
                for instance in instances.into_iter().map_while(Result::ok) {
                    let Instance::Instantiate { module_index, .. } = instance else { continue };
                    let module = usize::try_from(module_index).ok().and_then(|index| modules.get(index));
                    let Some(module) = module else { continue };
                    all.memory_bytes = all.memory_bytes.saturating_add(module.memory_bytes);
                    all.table_elements = all.table_elements.max(module.table_elements);
                }
            }
            _ => {}
        }
    }
    all
}
