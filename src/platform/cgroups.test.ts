import assert from 'node:assert/strict'
import { it } from 'node:test'
import { lowestMemoryLimit } from './cgroups.ts'

const mib = 2 ** 20
const noneInV1 = '9223372036854771712\n'

function limitMib(groups: string, files: Record<string, string | number>, ownBytes = 2 ** 64): number {
  const read = (path: string) =>
    path === '/proc/self/cgroup' ? groups : String(files[path.replace('/sys/fs/cgroup/', '')] ?? '')
  return lowestMemoryLimit(ownBytes, read) / mib
}

it('the lowest memory limit of all cgroups above the process applies, in cgroup v2', () => {
  const groups = '0::/a.slice/b.slice/tidelog.service\n'
  const files = {
    'a.slice/memory.max': 256 * mib,
    'a.slice/b.slice/memory.max': 512 * mib,
    'a.slice/b.slice/tidelog.service/memory.max': 'max\n',
    'other.slice/memory.max': mib,
  }
  assert.equal(limitMib(groups, files), 256)
  assert.equal(limitMib(groups, { ...files, 'a.slice/b.slice/memory.high': `${200 * mib}\n` }), 200)
  assert.equal(limitMib(groups, files, 100 * mib), 100)
})

it("a parent's memory limit applies in cgroup v1, also if the container cannot see the parent", () => {
  const groups = '5:cpu,cpuacct:/\n4:memory:/ecs/task/broker\n0::/\n'
  const visible = {
    'memory/ecs/task/memory.limit_in_bytes': 256 * mib,
    'memory/ecs/task/broker/memory.limit_in_bytes': noneInV1,
  }
  assert.equal(limitMib(groups, visible), 256)
  const stat = `cache 1\nhierarchical_memory_limit ${300 * mib}\nhierarchical_memsw_limit ${600 * mib}\n`
  assert.equal(limitMib(groups, { 'memory/memory.limit_in_bytes': noneInV1, 'memory/memory.stat': stat }), 300)
})

it('a process has no memory limit if no cgroup sets one, or if there are no cgroups', () => {
  assert.equal(limitMib('0::/a\n', { 'a/memory.max': 'max\n' }), 0)
  assert.equal(limitMib('4:memory:/\n', { 'memory/memory.limit_in_bytes': noneInV1 }), 0)
  assert.equal(limitMib('', {}, 0), 0)
})
