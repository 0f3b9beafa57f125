/** The console says what it does not know, and finds what an operator looks for. The tests of one broker share a tab. */
import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { Page } from 'playwright-core'
import { startCluster } from '../../src/embed/cluster/cluster.ts'
import { startBroker } from '../../src/index.ts'
import { Cli } from '../support/cli.ts'
import { ask } from '../support/http.ts'
import { Machines } from '../support/machines.ts'
import { judge } from '../support/monitoring.ts'
import { tempDir } from '../support/temp-dir.ts'
import { eventually } from '../support/waiting.ts'
import { type ConsoleTab, openConsole } from './browser.ts'
import { commit, fill, join, portOf, queueWithDead } from './groups.ts'
import { logIn } from './login.ts'
import { cellsOf, rowOf } from './rows.ts'

const configs = { 'group.initial.rebalance.delay.ms': 0, 'offsets.topic.num.partitions': 1 }

const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true })
const stat = (page: Page, label: string) => page.locator('.stat', { has: page.getByText(label, { exact: true }) })

describe('on a broker without users', () => {
  let broker: Awaited<ReturnType<typeof startBroker>>
  let tab: ConsoleTab
  let page: Page
  let cli: Cli
  before(async () => {
    broker = await startBroker({ http: true, configs })
    await broker.createTopic('orders', { partitions: 3 })
    await fill(broker, 'orders', [10, 500, 0])
    for (const group of ['stuck', 'reset', 'sought']) await commit(broker, group, 'orders', [10])
    await commit(broker, 'busy', 'orders', [10, 480])
    tab = await openConsole(broker)
    page = tab.page
    cli = new Cli(broker.bootstrap)
  })
  after(async () => {
    await using _broker = broker
    await using _tab = tab
  })

  it('the console marks the lag of a group that has never committed in a partition with records', async () => {
    await rowOf(page, 'stuck').getByText('incomplete').waitFor()
    assert.match(await cellsOf(page, 'busy'), /^busy\|0\|20\|/)
    assert.match(String(await page.locator('tbody tr').last().textContent()), /^busy/)
    await tab.go('/topics')
    await rowOf(page, 'orders').getByText('incomplete').waitFor()
    await tab.go('/groups')
    await rowOf(page, 'stuck').getByText('incomplete').waitFor()
    await tab.check('groups-incomplete')
    await page.getByRole('link', { name: 'stuck' }).click()
    await stat(page, 'Lag').getByText('incomplete').waitFor()
    await page.getByText('The group has no committed offset in partition 1, which has 500 records.').waitFor()
    await page.getByRole('img', { name: /to 500; the group has no committed offset/ }).waitFor()
    await tab.check('group-incomplete')
  })

  it('`group info`, the HTTP API and an alert name that partition, and the series of kafka_exporter do not', async () => {
    const expected = { lag: 0, withoutCommit: [{ topic: 'orders', partition: 1, records: 500 }] }
    assert.partialDeepStrictEqual(await cli.json(['group', 'info', 'stuck', '-o', 'json']), expected)
    assert.match(await cli.text(['group', 'info', 'stuck']), /lag 0 \(incomplete\)\n.*\norders +1 +500\n/s)
    const port = portOf(broker.http)
    assert.partialDeepStrictEqual(JSON.parse((await ask(port, '/api/v1/groups/stuck')).text), expected)
    await judge([[[(await ask(port, '/metrics')).text], 1_200]], {
      critical: [],
      warnings: ['TidelogConsumerNeverCommitted'],
      queries: {
        'sum(tidelog_group_records_without_commit{consumergroup="stuck"})': { '{}': 500 },
        'tidelog_group_records_without_commit{consumergroup="busy"}': {},
        'count(kafka_consumergroup_lag{consumergroup="stuck"})': { '{}': 1 },
        'sum(kafka_consumergroup_lag_sum{consumergroup="stuck"})': { '{}': 0 },
      },
    })
  })

  it('a reset of all topics also moves the partitions without a commit, and counts what each skips', async () => {
    await tab.go('/groups/reset')
    await button(page, 'Reset').click()
    await page.getByRole('dialog').getByLabel('Topic').selectOption('')
    await page.getByLabel('Shift').check()
    await page.getByLabel('Number of records').fill('-1')
    await page.getByText('2 partitions have no committed offset to shift, and stay as they are.').waitFor()
    await page.getByLabel('Latest').check()
    await page.getByText('The group will skip 500 records.').waitFor()
    assert.equal(await cellsOf(page, 'orders-1'), 'orders-1||none|500|–|500')
    await tab.check('group-reset-all')
    await button(page, 'Move 2 positions').click()
    await stat(page, 'Lag').getByText('incomplete').waitFor({ state: 'detached' })
  })

  it('`group seek` without a topic moves those partitions too', async () => {
    const moves = await cli.json(['group', 'seek', 'sought', '--to-latest', '-o', 'json'])
    assert.partialDeepStrictEqual(moves, [{ partition: 1, offset: null, newOffset: 500 }])
  })

  it('one search finds a dead job by its id in any topic of its queue, and retries it', async () => {
    const id = 'invoice-2027-01-09-customer-000042-reminder'
    await broker.queue<string>('letters', { group: 'mail' })
    const mail = await broker.queue<string>('mail', { partitions: 1 })
    await mail.add([id, 'other'].map(id => ({ id, value: 'hello' })))
    await Promise.all((await mail.take({ max: 2, waitMs: 10_000 })).map(job => job.reject('no such address')))
    await tab.go('/queues/mail/dead')
    await page.getByRole('cell', { name: id, exact: true }).waitFor()
    await tab.check('queue-dead-ids')
    const shown = await cli.json(['queue', 'job', 'mail', `mail:${id}`, '-o', 'json'])
    assert.partialDeepStrictEqual(shown, { state: 'dead', error: 'no such address' })
    await page.getByLabel('Job id').fill(`${id} `)
    await page.keyboard.press('Enter')
    await page.locator('.facts').getByText('no such address').waitFor()
    await tab.check('queue-find-dead')
    await button(page, 'Retry').click()
    await page.getByRole('dialog').getByText(id).waitFor()
    await tab.check('queue-retry-id')
    await page.getByRole('dialog').getByRole('button', { name: 'Retry' }).click()
    await page.getByRole('heading', { name: 'ready' }).waitFor()
    assert.partialDeepStrictEqual(await mail.info(), { ready: 1, dead: 1 })
  })

  it('a dead job whose result is kept can be discarded where it is found, and then offers no retry', async () => {
    const kept = await broker.queue<string>('kept', { partitions: 1, keepResultsMs: 3_600_000 })
    await kept.add({ id: 'one', value: 'hello' })
    await (await kept.take({ waitMs: 10_000 }))[0]!.reject('broken')
    await tab.go('/queues/kept/find?id=one')
    await button(page, 'Discard').click()
    await page.getByRole('dialog').getByRole('button', { name: 'Discard' }).click()
    await button(page, 'Retry').waitFor({ state: 'detached' })
  })
})

describe('for a user who may only look', () => {
  let broker: Awaited<ReturnType<typeof startBroker>>
  let tab: ConsoleTab
  let page: Page
  before(async () => {
    broker = await startBroker({ http: true, configs, users: { admin: 'a', ada: 'b', app: 'c', app2: 'd' } })
    for (const name of ['hidden', 'seen']) await queueWithDead(broker, name, ['dead'])
    await broker.addRule({ user: 'ada', operations: 'describe', cluster: true })
    await broker.addRule({ user: 'ada', operations: 'describe', group: 'hidden' })
    await broker.addRule({ user: 'ada', operations: 'describe', group: 'seen', topic: 'seen' })
    await broker.addRule({ user: 'ada', operations: 'describe-configs', topic: 'seen' })
    await broker.addRule({ user: 'ada', operations: 'describe', topic: 'dlq.jobs' })
    await broker.addRule({ user: 'app', operations: 'read', topic: 'orders' })
    await broker.addRule({ user: 'app', operations: 'read', topic: 'orders', host: '10.1.0.0/16', isDenied: true })
    await broker.addRule({ user: 'app', operations: 'write', topic: 'orders', host: '192.0.2.7' })
    await broker.addRule({ user: 'app2', operations: 'read', topic: 'of-app2' })
    await broker.addRule({ user: '*', operations: 'read', topic: 'news' })
    tab = await openConsole(broker, '/access')
    page = tab.page
    await logIn(tab, 'ada', 'b')
    await rowOf(page, 'app').waitFor()
  })
  after(async () => {
    await using _broker = broker
    await using _tab = tab
  })

  it('"Show ACLs" lists those that apply to the user', async () => {
    await rowOf(page, 'app').getByRole('link', { name: 'Show ACLs' }).click()
    await page.getByRole('row', { name: /Every user.*news/ }).waitFor()
    assert.deepEqual(await page.locator('.access-user').allTextContents(), ['Every user', 'app', 'app', 'app'])
    await tab.check('acls-of-user')
  })

  it('the access check says when the answer depends on the address, and when the user is not stored', async () => {
    const answer = async (query: string, text: string | RegExp) => {
      await tab.go(`/access/check?name=orders&${query}`)
      await page.locator('.access-answer').getByText(text).first().waitFor()
      return String(await page.locator('.access-answer').textContent())
    }
    assert.match(await answer('user=app&operation=read', 'from 10.1.0.0/16'), /^Depends on the address/)
    await tab.check('access-depends')
    assert.match(await answer('user=app&operation=write', 'from 192.0.2.7'), /^Depends on the address/)
    assert.doesNotMatch(await answer('user=app&operation=read&host=10.2.0.1', /^Allowed$/), /stored/)
    await answer('user=app2&operation=read', /^Denied$/)
    await answer('user=admin&operation=read', /^Allowed$/)
    await answer('user=ap&operation=read', 'No user with this name is stored.')
  })

  it('a queue whose topic is hidden has dashes for its counts', async () => {
    await tab.go('/queues')
    assert.match(await cellsOf(page, 'hidden'), /(\|–){6}$/)
    await tab.go('/queues/hidden')
    await stat(page, 'Dead').getByText('–').waitFor()
  })

  it('the buttons that change something are disabled, and name the permission that they need', async () => {
    const screens = {
      '/access': ['Create user', 'Delete app', 'Change the password of app'],
      '/access/acls': ['Create ACL', 'Delete the ACL: allow User:* read on news'],
      '/topics': ['Create topic'],
      '/topics/seen/records': ['Add partitions', 'Trim', 'Delete', 'Produce'],
      '/topics/seen/configs': ['Edit retention.ms'],
      '/queues/seen/dead': ['Pause', 'Reset', 'Delete', 'Retry dead jobs', 'Discard dead jobs'],
    }
    for (const [path, names] of Object.entries(screens)) {
      await tab.go(path)
      for (const name of names) {
        assert.ok(await button(page, name).isDisabled(), name)
        assert.match(String(await button(page, name).getAttribute('title')), /^You need /)
      }
    }
    await tab.check('buttons-disabled')
  })
})

describe('while the nodes of a cluster die', () => {
  let cluster: Awaited<ReturnType<typeof startCluster>>
  let tab: ConsoleTab
  let page: Page
  before(async () => {
    cluster = await startCluster({ http: true, configs })
    // More than a page of the table, and first by name and by age.
    await cluster.createTopic('a-copied', { partitions: 9 })
    await cluster
      .broker(1)
      .engine.createTopic({ name: 'single', partitions: 3, replicationFactor: 1, configs: new Map() })
    tab = await openConsole(cluster.broker(1), '/cluster')
    page = tab.page
  })
  after(async () => {
    await using _cluster = cluster
    await using _tab = tab
  })

  it('the partitions that cannot be read are named and come first, and the command to copy has an address', async () => {
    const { index } = cluster
      .broker(1)
      .engine.topicByName('single')!
      .partitions.find(({ leader }) => leader === 3)!
    await commit(cluster.broker(1), 'billing', 'a-copied', [0])
    await cluster.kill(3)
    await page.getByText(new RegExp(`^1 partition has no leader.*\\(single-${index}\\)`)).waitFor()
    await page
      .locator('tbody tr:first-child', { hasText: `single-${index}` })
      .getByText('Cannot be read')
      .waitFor()
    await page
      .getByText(new RegExp(`cluster remove 3 -b [\\w.]+:${portOf(cluster.broker(1).bootstrap)} --dead$`))
      .waitFor()
    await tab.check('cluster-unreadable')
  })

  it('every screen marks what may be outdated while the node has no controller', async () => {
    await tab.go('/groups')
    await rowOf(page, 'billing').waitFor()
    await cluster.kill(2)
    await page.getByRole('alert').getByText('This node has no contact with a controller.').waitFor()
    await tab.go('/chain')
    await page.getByRole('listitem').filter({ hasText: 'Node 2 writes' }).getByText('Last known: up').waitFor()
    await tab.check('chain-outdated')
  })

  it('the health and the state of a group are not known once the node itself is gone', async () => {
    await using broker = await startBroker({ http: true, configs })
    await broker.createTopic('orders')
    await commit(broker, 'billing', 'orders', [0])
    await using _member = await join(broker, 'billing', { orders: [0] })
    await using other = await openConsole(broker, '/groups')
    const cutOff = async (check: () => Promise<void>) => {
      await other.page.route('**/api/**', route => route.abort())
      await check()
      await other.page.unroute('**/api/**')
    }
    await other.page.getByText('stable').waitFor()
    await cutOff(() => rowOf(other.page, 'billing').getByText('not known').waitFor())
    await other.go('/')
    await other.page.getByRole('heading', { name: 'Healthy' }).waitFor()
    await cutOff(async () => {
      await other.page.getByRole('heading', { name: 'Not known' }).waitFor()
      await other.check('overview-outdated')
    })
  })
})

it('the command that adds a node has the inter-node address of this one', async () => {
  await using dir = await tempDir()
  await using cluster = await Machines.start({ dir: dir.path, nodes: 1 })
  const { httpPort, options } = cluster.node(1)
  const peer = options.flags?.find(flag => flag.startsWith('1@'))?.slice(2)
  const isPublished = async () => JSON.parse((await ask(httpPort, '/api/v1/listeners')).text).peer !== null
  await eventually(20_000, 'the address', isPublished, 100)
  await using tab = await openConsole(`127.0.0.1:${httpPort}`, '/cluster')
  await button(tab.page, 'Add a node').click()
  await tab.page.getByText(`tidelog start --join ${peer} `).waitFor()
})
