// Connects rule.c to the contract in wit/. Authors of a rule need not read this file.
#include "glue.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define EXPORTED(name) exports_verbatim_produce_record_path_##name
#define VERDICT(name) EXPORTS_VERBATIM_PRODUCE_RECORD_PATH_VERDICT_##name

// Declares `result` as the formatted arguments of a function like printf.
#define FORMAT(result)                                 \
    va_list arguments;                                 \
    va_start(arguments, format);                       \
    const char *result = formatted(format, arguments); \
    va_end(arguments)

// The allocations of `scratch` during the current call.
static struct block {
    struct block *previous;
    max_align_t data[];
} *blocks;

static void *allocate(size_t size) {
    void *memory = size <= PTRDIFF_MAX ? malloc(size) : nullptr;
    if (!memory) {
        rule_string_t message;
        rule_string_set(&message, "out of memory");
        verbatim_produce_trace_line(&message);
        __builtin_trap();
    }
    return memory;
}

void *scratch(size_t size) {
    struct block *block = allocate(size <= PTRDIFF_MAX ? sizeof *block + size : size);
    block->previous = blocks;
    blocks = block;
    return block->data;
}

static void free_scratch(void) {
    while (blocks) {
        struct block *previous = blocks->previous;
        free(blocks);
        blocks = previous;
    }
}

static const char *formatted(const char *format, va_list arguments) {
    va_list again;
    va_copy(again, arguments);
    int length = vsnprintf(nullptr, 0, format, again);
    va_end(again);
    if (length < 0) return format;
    char *result = scratch((size_t)length + 1);
    vsnprintf(result, (size_t)length + 1, format, arguments);
    return result;
}

const char *text(const char *format, ...) {
    FORMAT(result);
    return result;
}

struct bytes bytes_of(const char *string) {
    return (struct bytes){(const uint8_t *)string, string ? strlen(string) : 0};
}

bool bytes_equal(struct bytes bytes, const char *string) {
    return bytes.data && bytes.length == strlen(string) && memcmp(bytes.data, string, bytes.length) == 0;
}

size_t utf8_length(struct bytes bytes) {
    if (bytes.length == 0) return 0;
    uint8_t first = bytes.data[0];
    if (first < 0x80) return 1;
    size_t length = first < 0xE0 ? 2 : first < 0xF0 ? 3 : 4;
    if (first < 0xC2 || first > 0xF4 || length > bytes.length) return 0;
    // The range of the second byte excludes overlong forms, surrogates and numbers above U+10FFFF.
    if (bytes.data[1] < (first == 0xE0 ? 0xA0 : first == 0xF0 ? 0x90 : 0x80)) return 0;
    if (bytes.data[1] > (first == 0xED ? 0x9F : first == 0xF4 ? 0x8F : 0xBF)) return 0;
    for (size_t i = 2; i < length; i++) {
        if ((bytes.data[i] & 0xC0) != 0x80) return 0;
    }
    return length;
}

// The bindings free everything that is returned to the host, except empty lists.
static uint8_t *copy(struct bytes bytes) {
    return bytes.length ? memcpy(allocate(bytes.length), bytes.data, bytes.length) : nullptr;
}

// The host would trap on a string that is not UTF-8, so invalid bytes become question marks.
static rule_string_t export_string(struct bytes bytes) {
    rule_string_t string = {copy(bytes), bytes.length};
    for (size_t i = 0; i < string.len;) {
        size_t length = utf8_length((struct bytes){string.ptr + i, string.len - i});
        if (length) {
            i += length;
        } else {
            string.ptr[i++] = '?';
        }
    }
    return string;
}

static rule_option_list_u8_t export_bytes(struct bytes bytes) {
    if (!bytes.data) return (rule_option_list_u8_t){.is_some = false};
    return (rule_option_list_u8_t){true, {copy(bytes), bytes.length}};
}

static struct bytes present(const uint8_t *data, size_t length) {
    return length ? (struct bytes){data, length} : bytes_of("");
}

static struct bytes import_bytes(rule_option_list_u8_t bytes) {
    return bytes.is_some ? present(bytes.val.ptr, bytes.val.len) : (struct bytes){nullptr, 0};
}

// The stand-in for WASI that `verbatim module build` adds fills this.
static struct observed {
    uint32_t wall_clock_reads, other_clock_reads, random_reads, printed_length;
    uint8_t printed[4096];
} observed;

__attribute__((import_module("wasi_snapshot_preview1"), import_name("verbatim_observe"))) void verbatim_observe(
    struct observed *observed);

__attribute__((constructor(101))) static void start_observing(void) { verbatim_observe(&observed); }

static void log_bytes(struct bytes bytes) {
    rule_string_t line = export_string(bytes);
    verbatim_produce_trace_line(&line);
    rule_string_free(&line);
}

static void log_printed(void) {
    fflush(stdout);
    for (size_t start = 0; start < observed.printed_length;) {
        size_t end = start;
        while (end < observed.printed_length && observed.printed[end] != '\n') end++;
        log_bytes((struct bytes){observed.printed + start, end - start});
        start = end + 1;
    }
    observed.printed_length = 0;
}

// Logs what the rule has printed, and warns once if it has read a clock or random numbers.
static void report(void) {
    static bool has_warned_of_clock, has_warned_of_random;
    log_printed();
    if (!has_warned_of_clock && (observed.wall_clock_reads || observed.other_clock_reads)) {
        has_warned_of_clock = true;
        log_bytes(bytes_of("warning: the rule reads a clock"));
    }
    if (!has_warned_of_random && observed.random_reads) {
        has_warned_of_random = true;
        log_bytes(bytes_of("warning: the rule reads random numbers"));
    }
}

void log_line(const char *format, ...) {
    FORMAT(message);
    log_printed();
    log_bytes(bytes_of(message));
}

void panic_at(const char *file, int line, const char *message) {
    report();
    log_line("%s:%d: %s", file, line, message);
    __builtin_trap();
}

// Replaces the function of the C library, whose message to stderr would be discarded.
void __assert_fail(const char *condition, const char *file, int line, const char *function) {
    panic_at(file, line, text("assertion failed in %s: %s", function, condition));
}

verdict verdict_accept(void) { return (verdict){.tag = VERDICT(ACCEPT)}; }

verdict verdict_drop(void) { return (verdict){.tag = VERDICT(DROP)}; }

verdict verdict_refuse(const char *format, ...) {
    FORMAT(message);
    return (verdict){.tag = VERDICT(REFUSE), .val.refuse = export_string(bytes_of(message))};
}

verdict verdict_change(struct record record) {
    size_t count = record.header_count;
    EXPORTED(header_t) *headers = count ? allocate(count * sizeof *headers) : nullptr;
    for (size_t i = 0; i < count; i++) {
        headers[i].key = export_string(record.headers[i].key);
        headers[i].value = export_bytes(record.headers[i].value);
    }
    EXPORTED(record_t) changed = {export_bytes(record.key), export_bytes(record.value), {headers, count}};
    return (verdict){.tag = VERDICT(CHANGE), .val.change = changed};
}

__attribute__((weak)) const char *configure(const struct setting *settings, size_t count) {
    return count ? text("unknown key `%s`: this rule has no keys", settings[0].key) : nullptr;
}

void EXPORTED(describe)(EXPORTED(description_t) *description) {
    rule_string_dup(&description->name, "MODULE_NAME");
    rule_string_dup(&description->version, "0.1.0");
}

static const char *import_string(rule_string_t string) {
    char *result = allocate(string.len + 1);
    memcpy(result, string.ptr, string.len);
    result[string.len] = 0;
    return result;
}

bool EXPORTED(configure)(rule_list_tuple2_string_string_t *keys, rule_string_t *error) {
    static struct setting *settings;
    static size_t count;
    for (size_t i = 0; i < count; i++) {
        free((void *)settings[i].key);
        free((void *)settings[i].value);
    }
    free(settings);

    const char *reason = nullptr;
    count = keys->len;
    settings = count ? allocate(count * sizeof *settings) : nullptr;
    for (size_t i = 0; i < count; i++) {
        rule_string_t key = keys->ptr[i].f0, value = keys->ptr[i].f1;
        settings[i] = (struct setting){import_string(key), import_string(value)};
        if (strlen(settings[i].key) != key.len || strlen(settings[i].value) != value.len) {
            reason = text("the key `%s` or its value contains a zero byte", settings[i].key);
        }
    }
    rule_list_tuple2_string_string_free(keys);

    if (!reason) reason = configure(settings, count);
    if (reason) *error = export_string(bytes_of(reason));
    report();
    free_scratch();
    return !reason;
}

void EXPORTED(judge)(EXPORTED(record_t) *given, int64_t timestamp, verdict *result) {
    size_t count = given->headers.len;
    struct header *headers = scratch(count * sizeof *headers);
    for (size_t i = 0; i < count; i++) {
        EXPORTED(header_t) header = given->headers.ptr[i];
        headers[i] = (struct header){present(header.key.ptr, header.key.len), import_bytes(header.value)};
    }
    *result = judge((struct record){import_bytes(given->key), import_bytes(given->value), headers, count}, timestamp);
    EXPORTED(record_free)(given);
    report();
    free_scratch();
}

// The bindings refer to an object file with the world's type. `verbatim module build` adds the type instead.
void __component_type_object_force_link_rule(void) {}
