//! Compiles modules in a separate process. A module's author controls how much time and memory compiling it
//! takes. Compilation cannot be interrupted within a process, but the resources of a process can be limited.

use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};

use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};

use super::limits::config;
use super::machine_code::MachineCode;
use super::{Limits, LoadError};
use crate::Digest;

/// The last byte of an answer that contains machine code. Other answers contain an error text.
const CODE: u8 = 0;
const REFUSAL: u8 = 1;

/// A program that compiles modules for an [`Engine`](super::Engine), with limits for each module.
#[derive(Clone, Debug)]
pub struct Compiler {
    /// The program, which must call [`answer`](Self::answer). It must be this software itself, because the
    /// engine executes the machine code that it returns.
    pub program: PathBuf,
    /// The program's arguments.
    pub arguments: Vec<String>,
    /// The processor time limit per module, in seconds.
    pub seconds: u64,
    /// The memory limit per module, in bytes.
    pub memory_bytes: u64,
}

impl Compiler {
    /// Returns a compiler that runs the current program with these arguments, limited to 30 seconds and 1 GiB
    /// per module.
    #[must_use]
    pub fn this_program(arguments: &[&str]) -> Self {
        Self {
            // This path refers to the running program even if its file is replaced.
            program: PathBuf::from("/proc/self/exe"),
            arguments: arguments.iter().map(ToString::to_string).collect(),
            seconds: 30,
            memory_bytes: 1 << 30,
        }
    }

    /// Implements the compiler's side: reads one module and writes its machine code or an error text.
    ///
    /// # Errors
    /// Returns errors of the operating system.
    pub fn answer(input: &mut dyn Read, output: &mut dyn Write) -> io::Result<()> {
        let mut memory_bytes = [0; size_of::<u64>()];
        let mut module = Vec::new();
        input.read_exact(&mut memory_bytes)?;
        input.read_to_end(&mut module)?;
        let memory_bytes = usize::try_from(u64::from_le_bytes(memory_bytes)).unwrap_or(usize::MAX);
        let engine = wasmtime::Engine::new(&config(Limits { memory_bytes, ..Limits::default() }));
        match engine.and_then(|engine| MachineCode::compile(&engine, &module)) {
            Ok(code) => output.write_all(code.as_bytes()).and_then(|()| output.write_all(&[CODE])),
            Err(error) => write!(output, "{error:#}").and_then(|()| output.write_all(&[REFUSAL])),
        }?;
        output.flush()
    }

    pub(super) fn compile(&self, limits: Limits, module: &[u8]) -> Result<MachineCode, LoadError> {
        let (mut answer, status) = self.ask(limits, module).map_err(|error| LoadError::Engine {
            text: format!("the compiler cannot be run, program=`{}`: {error}", self.program.display()),
        })?;
        if !status.success() {
            let seconds = self.seconds;
            let memory_bytes = self.memory_bytes;
            return Err(LoadError::TooCostly { seconds, memory_bytes, status: status.to_string() });
        }
        let kind = answer.pop();
        if kind == Some(REFUSAL) {
            return Err(LoadError::Invalid { text: String::from_utf8_lossy(&answer).into_owned() });
        }
        let code =
            kind.filter(|kind| *kind == CODE).and_then(|_| MachineCode::read(answer, Digest::of(module)));
        code.ok_or_else(|| LoadError::Engine {
            text: format!("the compiler's answer is not whole, program=`{}`", self.program.display()),
        })
    }

    fn ask(&self, limits: Limits, module: &[u8]) -> io::Result<(Vec<u8>, ExitStatus)> {
        let mut command = Command::new(&self.program);
        command.args(&self.arguments).env_clear();
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
        if let Err(error) = self.limit(&child) {
            child.kill()?;
            child.wait()?;
            return Err(error);
        }
        if let Some(mut input) = child.stdin.take() {
            let memory_bytes = u64::try_from(limits.memory_bytes).unwrap_or(u64::MAX).to_le_bytes();
            // If the process ends early, its exit status tells the reason.
            let _ = input.write_all(&memory_bytes).and_then(|()| input.write_all(module));
        }
        let output = child.wait_with_output()?;
        Ok((output.stdout, output.status))
    }

    /// Sets the limits while the child waits for its module.
    fn limit(&self, child: &Child) -> io::Result<()> {
        let limits =
            [(Resource::Core, 0), (Resource::Cpu, self.seconds), (Resource::Data, self.memory_bytes)];
        for (resource, most) in limits {
            let most = getrlimit(resource).maximum.map_or(most, |ours| ours.min(most));
            let limit = Rlimit { current: Some(most), maximum: Some(most) };
            prlimit(Some(Pid::from_child(child)), resource, limit)?;
        }
        Ok(())
    }
}
