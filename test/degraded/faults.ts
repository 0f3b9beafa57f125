/** Machines and links that are bad but not dead. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { shell } from '../operations/deploy/network.ts'
import { Cgroup } from '../support/cgroup.ts'
import type { NetworkedCluster, Node } from './cluster.ts'

/** Begins a fault. The returned function ends it, and gives the kernel's count of its effects in each place. */
export type Fault = (cluster: NetworkedCluster, sick: Node) => Promise<() => Promise<number[]>>

const quotaFile = (group: Cgroup) => (group.has('cpu.max') ? 'cpu.max' : 'cpu.cfs_quota_us')
/** 5 ms of the default period of 100 ms. */
const twentiethOfCore = () => Cgroup.make('cpu', group => group.set(quotaFile(group), 5000))

export async function withoutCpuLimits(): Promise<string | false> {
  await using group = twentiethOfCore()
  return group === null && 'may not make a CPU cgroup'
}

/** Limits the CPU time of all nodes, as on burstable machines without credits. Counts the throttled periods. */
export const littleCpu: Fault = async ({ nodes }) => {
  const groups = nodes.map(({ host, process }) => {
    const group = twentiethOfCore() ?? assert.fail('a CPU cgroup could not be made')
    host.cleanups.push(() => group[Symbol.asyncDispose]())
    group.set('cgroup.procs', process.pid)
    return group
  })
  return async () => {
    for (const group of groups) group.set(quotaFile(group), group.has('cpu.max') ? 'max' : -1)
    return groups.map(group => Number(/nr_throttled (\d+)/.exec(group.read('cpu.stat'))?.[1]))
  }
}

/** Each node in turn stops for 2 s of every 8, as with steal time or swapping. Counts the stops. */
export const allStall: Fault = async ({ nodes }) => {
  let isOver = false
  const counts = nodes.map(async ({ process }, at) => {
    let count = 0
    for (await sleep((at * 8000) / nodes.length); !isOver && process.isRunning; await sleep(6000)) {
      process.signal('SIGSTOP')
      await sleep(2000)
      if (process.isRunning && /^State:\sT/m.test(readFileSync(`/proc/${process.pid}/status`, 'utf8'))) count++
      process.signal('SIGCONT')
    }
    return count
  })
  return () => {
    isOver = true
    return Promise.all(counts)
  }
}

/** Drops and counts the packets between the sick node and its peers that match an expression of nftables. */
export function packetLoss(expression: string): Fault {
  return async ({ nodes }, sick) => {
    for (const node of nodes) {
      const senders = (node === sick ? nodes.filter(peer => peer !== sick) : [sick]).map(({ host }) => host.address)
      const rule = `ip saddr { ${senders} } ${expression} counter drop`
      await shell(node.host, `nft 'table ip loss { chain input { type filter hook input priority 0; ${rule}; }; }'`)
    }
    const end = async ({ host }: Node) =>
      Number(/packets (\d+)/.exec(await shell(host, 'nft list table ip loss && nft delete table ip loss'))?.[1])
    return () => Promise.all(nodes.map(end))
  }
}

/** The sick node receives 1 MB/s, as when a cloud machine's burst allowance ends. Counts the delays of packets. */
export const thinLink: Fault = async ({ gateway }, { host }) => {
  const port = `dev veth${host.address.split('.').at(-1)}`
  await shell(gateway, `tc qdisc add ${port} root tbf rate 8mbit burst 70k latency 200ms`)
  return async () => {
    const statistics = await shell(gateway, `tc -s qdisc show ${port} && tc qdisc del ${port} root`)
    return [Number(/overlimits (\d+)/.exec(statistics)?.[1])]
  }
}
