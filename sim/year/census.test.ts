import assert from 'node:assert/strict'
import { test } from 'node:test'
import { countEntries } from './census.ts'

class Shard {
  readonly #groups = new Map<string, { members: Set<number>; shard: Shard }>()

  add(name: string): this {
    this.#groups.set(name, { members: new Set([1, 2]), shard: this })
    return this
  }
}

test("the simulator's memory census counts the entries of private and nested collections once each", () => {
  const foreign = new Shard().add('x')
  const shards = [new Shard().add('a').add('b'), new Shard().add('c'), foreign]
  assert.deepEqual(Object.fromEntries(countEntries({ shards }, object => object === foreign)), {
    '.shards': 3,
    'Shard.#groups': 3,
    'Shard.#groups.members': 6,
  })
})
