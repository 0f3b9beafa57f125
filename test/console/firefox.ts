/**
 * Drives an installed Firefox over WebDriver BiDi. Playwright cannot: it always sends
 * `emulation.setMediaFeaturesOverride`, which Firefox 153 does not know. Elements are named by XPath.
 */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { EventEmitter, once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'

const waitMsMax = 20_000
const pollMs = 100

/** `profile` is an empty folder. */
export async function openFirefox(profile: string) {
  // Without DNS, Firefox calls none of its own services.
  await writeFile(join(profile, 'user.js'), 'user_pref("network.dns.disabled", true);')
  const args = ['--headless', '--no-remote', '--profile', profile, '--remote-debugging-port=0']
  const child = spawn(process.env['FIREFOX'] ?? 'firefox-esr', args, { stdio: ['ignore', 'ignore', 'pipe'] })
  const exited = once(child, 'exit')
  const address = await new Promise<string>((resolve, reject) => {
    let output = ''
    child.stderr.on('data', chunk => {
      output += chunk
      const found = /BiDi listening on (\S+)\s/.exec(output)?.[1]
      if (found !== undefined) resolve(found)
    })
    exited.then(() => reject(new Error(`Firefox has ended: ${output}`)), reject)
  })
  const socket = new WebSocket(`${address}/session`)
  const close = async () => {
    socket.close()
    child.kill()
    await exited
  }

  const replies = new EventEmitter()
  /** Errors that the page has thrown or logged. */
  const faults: string[] = []
  socket.addEventListener('message', ({ data }) => {
    const message = JSON.parse(data)
    if (message.type !== 'event') replies.emit(String(message.id), message)
    else if (message.params.level === 'error') faults.push(message.params.text)
  })
  let lastId = 0
  async function call(method: string, params: object) {
    socket.send(JSON.stringify({ id: ++lastId, method, params }))
    const [reply] = await once(replies, String(lastId), { signal: AbortSignal.timeout(3 * waitMsMax) })
    assert.equal(reply.type, 'success', `${method}: ${reply.message}`)
    return reply.result
  }

  let context: string
  try {
    await once(socket, 'open', { signal: AbortSignal.timeout(waitMsMax) })
    await call('session.new', { capabilities: {} })
    await call('session.subscribe', { events: ['log.entryAdded'] })
    context = (await call('browsingContext.create', { type: 'tab' })).context
  } catch (error) {
    await close()
    throw error
  }

  async function find(xpath: string): Promise<{ sharedId: string }> {
    for (const untilMs = Date.now() + waitMsMax; Date.now() < untilMs; await sleep(pollMs)) {
      const { nodes } = await call('browsingContext.locateNodes', { context, locator: { type: 'xpath', value: xpath } })
      if (nodes.length > 0) return { sharedId: nodes[0].sharedId }
    }
    return assert.fail(`nothing matches ${xpath}; faults: ${faults}`)
  }

  /** Calls a function of the page with the element. */
  async function on(xpath: string, functionDeclaration: string): Promise<void> {
    const given = { functionDeclaration, arguments: [await find(xpath)], target: { context }, awaitPromise: false }
    assert.equal((await call('script.callFunction', given)).type, 'success', xpath)
  }

  return {
    faults,
    find,
    go: (url: string) => call('browsingContext.navigate', { context, url, wait: 'complete' }),
    click: (xpath: string) => on(`${xpath}[not(@disabled)]`, 'element => element.click()'),
    async fill(xpath: string, text: string) {
      await on(xpath, 'element => { element.focus(); element.select() }')
      const actions = [...text].flatMap(value => ['keyDown', 'keyUp'].map(type => ({ type, value })))
      await call('input.performActions', { context, actions: [{ type: 'key', id: 'keyboard', actions }] })
    },
    chooseFile: async (xpath: string, path: string) =>
      call('input.setFiles', { context, element: await find(xpath), files: [path] }),
    async screenshot(path: string) {
      await writeFile(path, (await call('browsingContext.captureScreenshot', { context })).data, 'base64')
    },
    [Symbol.asyncDispose]: close,
  }
}
