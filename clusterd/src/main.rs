//! The clusterd binary.

#![forbid(unsafe_code)]

use cli::Allocator;
use plan::budget::CountingAllocator;

/// Sessions, the apply task and the workers free memory that other threads allocated. glibc's
/// allocator needs locks for that, and does not return the memory to the system.
#[global_allocator]
static ALLOCATOR: CountingAllocator<Allocator> = CountingAllocator(Allocator);

fn main() -> std::process::ExitCode {
    cli::run()
}
