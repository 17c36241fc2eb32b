// A function for tests: the path says what it does. It needs no library, so that it stays small.
// `guest.wasm` is made of it by `deploy/functions guest`.

typedef unsigned char u8;
typedef int i32;
typedef unsigned int u32;
typedef long long i64;

#define HTTP "wasi:http/types@0.2.10"
#define STREAMS "wasi:io/streams@0.2.10"
#define FROM(module, name) __attribute__((import_module(module), import_name(name)))
#define EXPORT(name) __attribute__((export_name(name)))

FROM(HTTP, "[method]incoming-request.path-with-query") void request_path(i32 request, void *result);
FROM(HTTP, "[method]incoming-request.headers") i32 request_headers(i32 request);
FROM(HTTP, "[method]incoming-request.consume") void request_consume(i32 request, void *result);
FROM(HTTP, "[method]incoming-body.stream") void incoming_stream(i32 body, void *result);
FROM(HTTP, "[constructor]fields") i32 fields_new(void);
FROM(HTTP, "[method]fields.get") void fields_get(i32 fields, const char *name, u32 length, void *result);
FROM(HTTP, "[method]fields.append")
void fields_append(i32 fields, const char *name, u32 name_length, const void *value, u32 length, void *result);
FROM(HTTP, "[constructor]outgoing-response") i32 response_new(i32 headers);
FROM(HTTP, "[method]outgoing-response.set-status-code") i32 response_status(i32 response, i32 status);
FROM(HTTP, "[method]outgoing-response.body") void response_body(i32 response, void *result);
FROM(HTTP, "[static]response-outparam.set")
void answer(i32 out, i32 is_error, i32 response, i32 a, i64 b, i32 c, i32 d, i32 e, i32 f);
FROM(HTTP, "[method]outgoing-body.write") void body_write(i32 body, void *result);
FROM(HTTP, "[static]outgoing-body.finish") void body_finish(i32 body, i32 has_trailers, i32 trailers, void *result);
FROM(STREAMS, "[method]output-stream.blocking-write-and-flush")
void stream_write(i32 stream, const void *bytes, u32 length, void *result);
FROM(STREAMS, "[resource-drop]output-stream") void stream_drop(i32 stream);
FROM(STREAMS, "[method]input-stream.blocking-read") void stream_read(i32 stream, i64 length, void *result);
FROM("wasi:cli/environment@0.2.10", "get-environment") void get_environment(void *result);
FROM("wasi:cli/stdout@0.2.10", "get-stdout") i32 get_stdout(void);
FROM("wasi:clocks/monotonic-clock@0.2.10", "subscribe-duration") i32 subscribe_duration(i64 nanoseconds);
FROM("wasi:io/poll@0.2.10", "[method]pollable.block") void block(i32 pollable);
FROM(HTTP, "[constructor]outgoing-request") i32 asked_new(i32 headers);
FROM(HTTP, "[method]outgoing-request.set-scheme")
i32 asked_scheme(i32 request, i32 is_some, i32 scheme, const char *other, u32 length);
FROM(HTTP, "[method]outgoing-request.set-authority")
i32 asked_authority(i32 request, i32 is_some, const char *authority, u32 length);
FROM(HTTP, "[method]outgoing-request.set-path-with-query")
i32 asked_path(i32 request, i32 is_some, const char *path, u32 length);
FROM(HTTP, "[method]outgoing-request.set-method")
i32 asked_method(i32 request, i32 method, const char *other, u32 length);
FROM(HTTP, "[method]outgoing-request.body") void asked_body(i32 request, void *result);
FROM("wasi:http/outgoing-handler@0.2.10", "handle") void ask(i32 request, i32 has_options, i32 options, void *result);
FROM(HTTP, "[method]future-incoming-response.subscribe") i32 future_subscribe(i32 future);
FROM(HTTP, "[method]future-incoming-response.get") void future_get(i32 future, void *result);
FROM(HTTP, "[method]incoming-response.status") i32 told_status(i32 response);
FROM(HTTP, "[method]incoming-response.consume") void told_consume(i32 response, void *result);

extern u8 __heap_base;
static u8 *next = &__heap_base;

// Nothing is freed: an instance answers one request.
EXPORT("cabi_realloc") void *allocate(void *old, u32 old_size, u32 align, u32 size) {
    next = (u8 *)(((u32)next + align - 1) & ~(align - 1));
    u8 *found = next;
    next += size;
    while ((u32)next > __builtin_wasm_memory_size(0) << 16)
        if (__builtin_wasm_memory_grow(0, 1) == (u32)-1) __builtin_trap();
    for (u32 at = 0; at < old_size; at++) found[at] = ((u8 *)old)[at];
    return found;
}

struct text {
    u8 *bytes;
    u32 length;
};

static u32 length_of(const char *text) {
    u32 length = 0;
    while (text[length]) length++;
    return length;
}

static int begins(struct text text, u32 at, const char *with) {
    u32 length = length_of(with);
    for (u32 i = 0; i < length; i++)
        if (at + i >= text.length || text.bytes[at + i] != with[i]) return 0;
    return 1;
}

// Where the rest of `text` begins that follows `word`; 0 without it.
static u32 behind(struct text text, const char *word) {
    for (u32 at = 0; at < text.length; at++)
        if (begins(text, at, word)) return at + length_of(word);
    return 0;
}

// Results have a tag first; what they hold begins at the next place that suits it.
static u32 result[32] __attribute__((aligned(8)));

static i32 value(void) {
    if (*(u8 *)result) __builtin_trap();
    return (i32)result[1];
}

static int write(i32 stream, const void *bytes, u32 length) {
    for (u32 at = 0; at < length; at += 4096) {
        u32 part = length - at < 4096 ? length - at : 4096;
        stream_write(stream, (const u8 *)bytes + at, part, result);
        if (*(u8 *)result) return 0;
    }
    return 1;
}

static int copy(i32 from, i32 to) {
    for (;;) {
        stream_read(from, 65536, result);
        if (*(u8 *)result) return 1;
        if (!write(to, (void *)result[1], result[2])) return 0;
    }
}

struct sent {
    i32 body, stream;
};

static struct sent begin(i32 out, i32 status, const char *type) {
    i32 headers = fields_new();
    fields_append(headers, "content-type", 12, type, length_of(type), result);
    i32 response = response_new(headers);
    response_status(response, status);
    response_body(response, result);
    struct sent sent = {value(), 0};
    answer(out, 0, response, 0, 0, 0, 0, 0, 0);
    body_write(sent.body, result);
    sent.stream = value();
    return sent;
}

static void end(struct sent sent) {
    stream_drop(sent.stream);
    body_finish(sent.body, 0, 0, result);
}

static struct text variable(const char *name) {
    get_environment(result);
    struct text *pairs = (struct text *)result[0];
    for (u32 at = 0; at < result[1]; at++)
        if (pairs[2 * at].length == length_of(name) && begins(pairs[2 * at], 0, name)) return pairs[2 * at + 1];
    return (struct text){0, 0};
}

// By a pointer, or the compiler makes a loop of it.
static u32 (*volatile again)(u32);
static u32 recurse(u32 depth) { return again(depth + 1) + depth; }

// Asks the node's API for `path`, as the caller if it has named itself, else with the key of this call.
static void fetch(i32 request, i32 out, struct text path) {
    i32 headers = fields_new();
    fields_get(request_headers(request), "authorization", 13, result);
    if (result[1]) {
        struct text *sent = (struct text *)result[0];
        fields_append(headers, "authorization", 13, sent->bytes, sent->length, result);
    } else {
        struct text key = variable("SUPABASE_SERVICE_ROLE_KEY");
        fields_append(headers, "apikey", 6, key.bytes, key.length, result);
    }
    i32 asked = asked_new(headers);
    asked_scheme(asked, 1, 0, 0, 0);
    asked_authority(asked, 1, "aerodb.internal", 15);
    asked_path(asked, 1, (char *)path.bytes, path.length);
    ask(asked, 0, 0, result);
    if (*(u8 *)result) __builtin_trap();
    i32 future = (i32)result[2];
    block(future_subscribe(future));
    future_get(future, result);
    // An option of a result of a result, each aligned to 8.
    if (((u8 *)result)[16]) __builtin_trap();
    i32 told = (i32)result[6];
    struct sent sent = begin(out, told_status(told), "application/json");
    told_consume(told, result);
    incoming_stream(value(), result);
    copy(value(), sent.stream);
    end(sent);
}

static void set(i32 headers, const char *name, struct text value) {
    fields_append(headers, name, length_of(name), value.bytes, value.length, result);
}

// Writes the event `id` into the collection `effects`, once however often it comes.
static void keep_event(i32 request, i32 out, struct text id) {
    i32 headers = fields_new();
    set(headers, "idempotency-key", id);
    set(headers, "apikey", variable("SUPABASE_SERVICE_ROLE_KEY"));
    set(headers, "content-type", (struct text){(u8 *)"application/json", 16});
    i32 asked = asked_new(headers);
    asked_method(asked, 2, 0, 0); // POST
    asked_scheme(asked, 1, 0, 0, 0);
    asked_authority(asked, 1, "aerodb.internal", 15);
    asked_path(asked, 1, "/api/effects", 12);
    asked_body(asked, result);
    struct sent event = {value(), 0};
    body_write(event.body, result);
    event.stream = value();
    ask(asked, 0, 0, result);
    if (*(u8 *)result) __builtin_trap();
    i32 future = (i32)result[2];
    request_consume(request, result);
    incoming_stream(value(), result);
    copy(value(), event.stream);
    end(event);
    block(future_subscribe(future));
    future_get(future, result);
    if (((u8 *)result)[16]) __builtin_trap();
    end(begin(out, told_status((i32)result[6]), "text/plain"));
}

// Sends more than the receiver reads, and says whether it could.
static void upload(i32 out) {
    i32 asked = asked_new(fields_new());
    asked_method(asked, 2, 0, 0); // POST
    asked_scheme(asked, 1, 0, 0, 0);
    asked_authority(asked, 1, "aerodb.internal", 15);
    asked_path(asked, 1, "/", 1);
    asked_body(asked, result);
    struct sent file = {value(), 0};
    body_write(file.body, result);
    file.stream = value();
    ask(asked, 0, 0, result);
    if (*(u8 *)result) __builtin_trap();
    block(future_subscribe((i32)result[2]));
    static u8 part[1 << 20];
    int is_sent = write(file.stream, part, sizeof part);
    end(file);
    struct sent sent = begin(out, 200, "text/plain");
    write(sent.stream, is_sent ? "sent" : "refused", is_sent ? 4 : 7);
    end(sent);
}

EXPORT("wasi:http/incoming-handler@0.2.10#handle") void handle(i32 request, i32 out) {
    fields_get(request_headers(request), "ce-id", 5, result);
    if (result[1]) return keep_event(request, out, *(struct text *)result[0]);
    request_path(request, result);
    struct text path = {(u8 *)result[1], result[2]};
    u32 rest;
    if (behind(path, "/none")) return;
    if (behind(path, "/trap")) __builtin_trap();
    if (behind(path, "/recurse")) (again = recurse)(0);
    if (behind(path, "/loop"))
        for (volatile u32 at = 0;; at++);
    if (behind(path, "/memory"))
        while (__builtin_wasm_memory_grow(0, 16) != (u32)-1);
    if (behind(path, "/wait")) block(subscribe_duration(3600000000000ll));
    if ((rest = behind(path, "/fetch"))) return fetch(request, out, (struct text){path.bytes + rest, path.length - rest});
    if (behind(path, "/echo")) {
        struct sent sent = begin(out, 200, behind(path, "json") ? "application/json" : "application/octet-stream");
        request_consume(request, result);
        incoming_stream(value(), result);
        copy(value(), sent.stream);
        return end(sent);
    }
    if (behind(path, "/upload")) return upload(out);
    struct sent sent = begin(out, behind(path, "/teapot") ? 418 : 200, "text/plain; charset=utf-8");
    if (behind(path, "/flood"))
        while (write(sent.stream, path.bytes, path.length));
    if (behind(path, "/print")) {
        struct text secret = variable("SECRET");
        i32 printed = get_stdout();
        write(printed, "the secret is ", 14);
        write(printed, secret.bytes, secret.length);
        write(printed, "\n", 1);
    }
    if (behind(path, "/version")) {
        struct text version = variable("AERODB_FUNCTION_VERSION");
        write(sent.stream, version.bytes, version.length);
    }
    write(sent.stream, "hello\n", 6);
    if (behind(path, "/unfinished")) return;
    end(sent);
}
