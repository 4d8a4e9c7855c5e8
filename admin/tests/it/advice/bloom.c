/* A module that behaves like RedisBloom with a full NONSCALING filter: BF.ADD answers with an
 * error, and is replicated all the same. No package of Debian or conda-forge has the real one. */
#include <stddef.h>

static int (*reply_with_error)(void *context, const char *text);
static int (*replicate_verbatim)(void *context);

static int add(void *context, void **arguments, int count) {
    (void)arguments, (void)count;
    reply_with_error(context, "ERR non scaling filter is full");
    return replicate_verbatim(context);
}

int RedisModule_OnLoad(void *context) {
    int (*get)(const char *name, void *function) = *(void **)context;
    void (*name)(void *context, const char *name, int version, int api);
    int (*create)(void *, const char *, void *, const char *, int, int, int);
    get("RedisModule_ReplyWithError", &reply_with_error);
    get("RedisModule_ReplicateVerbatim", &replicate_verbatim);
    get("RedisModule_SetModuleAttribs", &name);
    get("RedisModule_CreateCommand", &create);
    name(context, "bf", 1, 1);
    return create(context, "BF.ADD", add, "write", 1, 1, 1);
}
