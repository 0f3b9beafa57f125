import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type UnauthenticatedConnection, UnauthenticatedConnections } from './unauthenticated.ts'

function pending(name: string, gone: string[]) {
  return { isUnauthenticated: true, destroy: () => void gone.push(name) } satisfies UnauthenticatedConnection
}

test('at the limit of unauthenticated connections, the address that has the most loses its oldest connection', () => {
  const gone: string[] = []
  const unauthenticated = new UnauthenticatedConnections(3)
  const good = pending('good', gone)
  assert.equal(unauthenticated.enter(good, '192.0.2.1', 0), null)
  for (const name of ['a', 'b', 'c', 'd']) unauthenticated.enter(pending(name, gone), '192.0.2.2', 0)
  assert.equal(unauthenticated.enter(pending('another', gone), '192.0.2.3', 0), '192.0.2.2')
  assert.deepEqual(gone, ['a', 'b', 'c'])
})

test('a connection that has authenticated or closed does not count toward the limit of unauthenticated connections', () => {
  const gone: string[] = []
  const unauthenticated = new UnauthenticatedConnections(2)
  const first = pending('first', gone)
  const second = pending('second', gone)
  unauthenticated.enter(first, 'here', 0)
  unauthenticated.enter(second, 'here', 0)
  Object.assign(first, { isUnauthenticated: false })
  assert.equal(unauthenticated.enter(pending('third', gone), 'here', 0), null)
  unauthenticated.leave(second, 'here')
  unauthenticated.leave(second, 'here')
  assert.equal(unauthenticated.enter(pending('fourth', gone), 'here', 0), null)
  assert.deepEqual(gone, [])
})

test('above half of their limit, unauthenticated connections are closed only if they are more than a second old', () => {
  const gone: string[] = []
  const unauthenticated = new UnauthenticatedConnections(8)
  unauthenticated.enter(pending('slow', gone), '192.0.2.1', 0)
  for (const name of ['a', 'b', 'c']) unauthenticated.enter(pending(name, gone), '192.0.2.2', 0)
  assert.equal(unauthenticated.enter(pending('soon', gone), '192.0.2.2', 900), null)
  assert.equal(unauthenticated.enter(pending('later', gone), '192.0.2.3', 1_100), '192.0.2.2')
  assert.deepEqual(gone, ['a', 'b'])
})
