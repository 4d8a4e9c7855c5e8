/* A module with one type, which has no contents. `MARK KEY` creates a key of it.
 * With SERIES it has the names of RedisTimeSeries, and each key has a compaction rule. */

#include <stdint.h>

#ifdef SERIES
#define NAME "timeseries"
#define TYPE "TSDB-TYPE"
#else
#define NAME "mark"
#define TYPE "emptymark"
#endif

static int (*find)(const char *, void *);
static void *type;

static void *api(const char *name) {
    void *function;
    find(name, &function);
    return function;
}

#define API(result, name, ...) ((result(*)(__VA_ARGS__))api("RedisModule_" #name))

static void *load(void) { return &type; }

static void nothing(void) {}

static int mark(void *context, void **words) {
    const int writable = 2;
    void *key = API(void *, OpenKey, void *, void *, int)(context, words[1], writable);
    API(int, ModuleTypeSetValue, void *, void *, void *)(key, type, &type);
    API(void, CloseKey, void *)(key);
    return API(int, ReplyWithNull, void *)(context);
}

static int info(void *context) {
    API(int, ReplyWithArray, void *, long)(context, 2);
    API(int, ReplyWithSimpleString, void *, char *)(context, "rules");
    API(int, ReplyWithArray, void *, long)(context, 1);
    return API(int, ReplyWithSimpleString, void *, char *)(context, "hourly");
}

int RedisModule_OnLoad(void **context) {
    struct {
        uint64_t version;
        void *load, *save, *rewrite, *usage, *digest, *free;
    } methods = {1, load, nothing, nothing, 0, 0, nothing};
    find = context[0];
    API(void, SetModuleAttribs, void *, char *, int, int)(context, NAME, 1, 1);
    type = API(void *, CreateDataType, void *, char *, int, void *)(
        context, TYPE, 0, &methods);
    API(int, CreateCommand, void *, char *, void *, char *, int, int, int)(
        context, "ts.info", info, "readonly", 1, 1, 1);
    return API(int, CreateCommand, void *, char *, void *, char *, int, int, int)(
        context, "mark", mark, "write", 1, 1, 1);
}
