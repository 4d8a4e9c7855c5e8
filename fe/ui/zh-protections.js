// The Chinese for the missing protections.

/** @type {Record<string, string>} */
export const PROTECTIONS = {
  "Protections are missing": "缺少保护措施",
  "write mode 0": "写入模式为 0",
  "a numeric write mode": "写入模式为数字",
  "\"sync\" is not in force": "\"sync\" 尚未生效",
  "a failover can lose the last acknowledged writes": "故障转移可能丢失最后已确认的写入",
  "a lost replica can stop writes": "丢失一个从库就可能导致无法写入",
  "no sentinels": "没有 sentinel",
  "a failover needs codis-ha or an operator": "故障转移需要 codis-ha 或人工操作",
  "fewer than three sentinels": "sentinel 少于三个",
  "the loss of one stops failovers": "丢失一个就无法进行故障转移",
  "no leases": "没有租约",
  "a replaced master can acknowledge writes, which are lost": "被替换的主库仍可能确认写入，这些写入会丢失",
  "no read leases": "没有读租约",
  "a proxy that is cut off can return old data": "被隔离的 proxy 可能返回旧数据",
  "unconfirmed reads": "读取未经确认",
  "a failover can take back what a client has read": "故障转移可能撤销客户端已读到的数据",
  "a master does not sync each write": "有主库不会将每次写入同步到磁盘",
  "a power cut can lose the last acknowledged writes": "断电可能丢失最后已确认的写入",
  "The default write mode starts by itself after this is resolved:": "解决以下问题后，默认写入模式会自动生效：",
  "missing ids": "缺少实例 id",
  "another process at a server's address can replace its data": "实例地址上的其他进程可能替换其数据",
  "docs/guarantees.md describes the recommended configuration.": "推荐配置见 docs/guarantees.md。",
};
