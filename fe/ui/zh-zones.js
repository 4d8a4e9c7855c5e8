// The Chinese for the findings about zones.

/** @type {Record<string, string>} */
export const ZONES = {
  "Its standby zone falls behind.": "其所在的灾备可用区会落后。",
  "No other placement would help. That takes more hosts or zones.": "调整部署位置也无济于事，需要更多主机或可用区。",
  "Nothing proves that the standby replica {standby} is newer. Keep the data of the active site, or compare the copies and promote that replica. codis-admin zone continue does either for all such groups.":
    "没有证据表明灾备 replica {standby} 的数据更新。请保留主站点的数据，或者先比较各副本再提升该 replica。codis-admin zone continue 可对所有此类 group 执行其中任一操作。",
  "The servers of group {gid} in standby zone {zone} have priority 0.": "group {gid} 在灾备可用区 {zone} 中的实例优先级均为 0。",
  "A switch or a takeover could not promote them.": "切换或接管都无法提升它们。",
  "Start its members, or repair the network. If they are lost, follow \"A lost quorum\" in the runbook; with a standby zone, \"Take over without a witness\".": "请启动其成员，或修复网络。若成员已丢失，请按运维手册的“A lost quorum”处理；若有灾备可用区，请按“Take over without a witness”处理。",
  "Host {host} has a server, but is in no zone.": "主机 {host} 上有实例，但它不属于任何可用区。",
  "Writes wait for that server, and a switch or a takeover is refused.": "写入会等待该实例，且切换和接管都会被拒绝。",
  "Put the host into the zone of its site.": "请将该主机加入其所在站点的可用区。",
  "The last writes may be gone. So may all keys of slots that migrated without the standby: see the plan of the takeover.":
    "最后的写入可能已丢失。未等待灾备就迁移的 slot，其所有 key 也可能已丢失：请查看接管计划。",
  "Standby zone {zone} is {seconds} s behind.": "灾备可用区 {zone} 落后 {seconds} 秒。",
  "Standby zone {zone} has no copy of group {gid}.": "灾备可用区 {zone} 没有 group {gid} 的副本。",
  "A takeover would lose all keys of that group.": "接管会丢失该 group 的所有 Key。",
  "A takeover would lose the writes of that time, and migrations wait.": "接管会丢失这段时间的写入，迁移也会等待。",
  "Check the link to that zone, its bandwidth, and its replicas.": "请检查通往该可用区的链路及其带宽，以及该可用区的 replica。",
  "Standby zone {zone} still has {count} masters.": "灾备可用区 {zone} 仍有 {count} 个 master。",
  "Their writes wait for the other zones until they have moved.": "在切换完成之前，它们的写入要等待其他可用区。",
  "They move once the replicas of the active zones are in sync. Check those.": "活动可用区的 replica 完成同步后，它们即会切换。请检查这些 replica。",
  "The masters and their replicas are lost, and zone {zone} could take over.": "Master 及其 replica 已丢失，可用区 {zone} 可以接管。",
  "Requests for their slots fail.": "对其 slot 的请求失败。",
  "Restore the lost zone if you can. Otherwise this command shows what a takeover would lose.": "请尽量恢复丢失的可用区。否则，此命令会显示接管将丢失哪些数据。",
};
