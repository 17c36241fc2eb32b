// A preloaded library that counts the allocations of an unmodified server on x86-64. Valgrind
// cannot run the server, because rustix needs the vDSO.
//
// Rust calls mimalloc through the global offset table, whose entries this library replaces.
// leader.py defines ADDRESSES, the functions' offsets in the binary, and COUNTER_PATH.

#define _GNU_SOURCE
#include <assert.h>
#include <fcntl.h>
#include <link.h>
#include <stdint.h>
#include <sys/mman.h>
#include <unistd.h>

#define ALLOCATOR_COUNT 8

typedef void *(*Allocate)(uintptr_t, uintptr_t, uintptr_t);

static Allocate originals[ALLOCATOR_COUNT];
static _Atomic uint64_t *counter;

#define WRAP(n)                                                         \
    static void *allocate_##n(uintptr_t a, uintptr_t b, uintptr_t c) {  \
        ++*counter;                                                     \
        return originals[n](a, b, c);                                   \
    }
WRAP(0)
WRAP(1)
WRAP(2)
WRAP(3)
WRAP(4)
WRAP(5)
WRAP(6)
WRAP(7)

static int redirect_calls(struct dl_phdr_info *binary, size_t size, void *data) {
    const uintptr_t addresses[ALLOCATOR_COUNT] = {ADDRESSES};
    const Allocate wrappers[] = {allocate_0, allocate_1, allocate_2, allocate_3,
                                 allocate_4, allocate_5, allocate_6, allocate_7};
    const ElfW(Phdr) *segment = binary->dlpi_phdr;
    while (segment->p_type != PT_GNU_RELRO) {
        segment++;
        assert(segment < binary->dlpi_phdr + binary->dlpi_phnum);
    }
    uintptr_t start = binary->dlpi_addr + segment->p_vaddr;
    uintptr_t end = start + segment->p_memsz;
    start -= start % getpagesize();
    int status = mprotect((void *)start, end - start, PROT_READ | PROT_WRITE);
    assert(status == 0);
    for (int n = 0; n < ALLOCATOR_COUNT; n++) {
        originals[n] = (Allocate)(binary->dlpi_addr + addresses[n]);
        int replaced = 0;
        for (Allocate *entry = (Allocate *)start; entry < (Allocate *)end; entry++) {
            if (*entry == originals[n]) {
                *entry = wrappers[n];
                replaced++;
            }
        }
        assert(replaced > 0);
    }
    // Stop after the first object, which is the binary.
    return 1;
}

__attribute__((constructor)) static void start_counting(void) {
    int file = open(COUNTER_PATH, O_RDWR);
    counter = mmap(NULL, sizeof *counter, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    assert(counter != MAP_FAILED);
    dl_iterate_phdr(redirect_calls, NULL);
}
