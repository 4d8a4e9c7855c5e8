// The Chinese for the check before sharding, for the preview of a migration, and for the cluster's description.

/** @type {Record<string, string>} */
export const SHARDING = {
  "What sharding would break": "分片会影响哪些请求",
  "If sharded": "分片之后",
  "Fails": "会失败",
  "Cannot be judged": "无法判断",
  "No request so far needs one group.": "到目前为止，没有请求依赖单个 group。",
  "Put a common tag in the keys of those that fail, or move their application to a pinned database.":
    "请为会失败的请求中的 key 加上相同的 tag，或让对应的应用改用固定的数据库。",
  "A script may use keys that it does not declare. It would use them on the wrong group, without an error.":
    "脚本可能使用未声明的 key。分片之后，它会在错误的 group 上使用这些 key，而且不会报错。",
  "Proxy {proxy} has watched for {time}.": "proxy {proxy} 已观察 {time}。",
  "Reset counts": "重新统计",
  "The proxies forget these requests. Do that after you have corrected an application.": "各 proxy 会清除这些请求的记录。请在修正应用之后执行。",
  "One group has all slots so far, and applications may depend on that.": "目前所有 slot 都在同一个 group，应用可能依赖这一点。",
  "Expected memory": "预计内存",
};

/** @type {Record<string, string>} */
export const DESCRIPTION = {
  "Also runs": "其他程序",
  "Stored the description of the cluster": "保存了集群的描述",
  "How applications connect": "应用如何连接",
  "Any proxy, as a single Redis": "任一 proxy，用法与单个 Redis 相同",
  "Pinned databases, for frameworks and queues": "固定的数据库，供框架和队列使用",
  "Or in Sentinel mode": "或使用 Sentinel 模式",
  "Master names": "Master 名称",
};
