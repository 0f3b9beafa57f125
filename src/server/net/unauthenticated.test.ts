import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type UnauthenticatedConnection, UnauthenticatedConnections } from './unauthenticated.ts'

function guest(name: string, gone: string[]) {
  return { isGuest: true, destroy: () => void gone.push(name) } satisfies UnauthenticatedConnection
}

test('at the bound the oldest of the most crowded address goes, whoever comes', () => {
  const gone: string[] = []
  const guests = new UnauthenticatedConnections(3)
  const good = guest('good', gone)
  assert.equal(guests.enter(good, '192.0.2.1', 0), null)
  for (const name of ['a', 'b', 'c', 'd']) guests.enter(guest(name, gone), '192.0.2.2', 0)
  assert.equal(guests.enter(guest('another', gone), '192.0.2.3', 0), '192.0.2.2')
  assert.deepEqual(gone, ['a', 'b', 'c'])
})

test('who has logged in or left takes no place', () => {
  const gone: string[] = []
  const guests = new UnauthenticatedConnections(2)
  const [first, second] = [guest('first', gone), guest('second', gone)]
  guests.enter(first, 'here', 0)
  guests.enter(second, 'here', 0)
  Object.assign(first, { isGuest: false })
  assert.equal(guests.enter(guest('third', gone), 'here', 0), null)
  guests.leave(second, 'here')
  guests.leave(second, 'here')
  assert.equal(guests.enter(guest('fourth', gone), 'here', 0), null)
  assert.deepEqual(gone, [])
})

test('where half of the places are taken, those go that have dawdled for a second, and nobody else', () => {
  const gone: string[] = []
  const guests = new UnauthenticatedConnections(8)
  guests.enter(guest('slow', gone), '192.0.2.1', 0)
  for (const name of ['a', 'b', 'c']) guests.enter(guest(name, gone), '192.0.2.2', 0)
  assert.equal(guests.enter(guest('soon', gone), '192.0.2.2', 900), null)
  assert.equal(guests.enter(guest('later', gone), '192.0.2.3', 1_100), '192.0.2.2')
  assert.deepEqual(gone, ['a', 'b'])
})
