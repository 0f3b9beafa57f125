/**
 * What a broker in a process of its own does by add-ons in C (`machine/add-on.ts`), as soon as this machine is found able to; until then, and else, it does
 * the same without them: checksums (`tidelog.checksums.add.on`), and records that go to consumers out of their files (`tidelog.fetch.sendfile`).
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { getSystemErrorName } from 'node:util'
import type { BrokerSettings } from '../broker/configs.ts'
import type { Logger } from './log.ts'
import { LentFiles } from './machine/lent-files.ts'

/** A broker that lives no longer, as in a test, starts no compiler; and those who come first after a start have the processors. */
const sumsAfterMs = 1_000

export class AddOns {
  /** Null where nobody wants that. */
  readonly lent: LentFiles | null
  readonly #wantsSums: boolean
  readonly #log: Logger
  readonly #stopping = new AbortController()
  #beginning: Promise<unknown> = Promise.resolve()

  constructor({ fetchSendsFiles, sumsByAddOn }: Pick<BrokerSettings, 'fetchSendsFiles' | 'sumsByAddOn'>, log: Logger) {
    this.#log = log
    this.#wantsSums = sumsByAddOn
    const onRefused = (errno: number) => this.#noSendFile(`the system refuses it (${getSystemErrorName(-errno)})`)
    this.lent = fetchSendsFiles ? new LentFiles(onRefused) : null
  }

  /** Returns at once. */
  begin(): void {
    this.#beginning = Promise.all([this.lent === null || this.#lend(this.lent), this.#wantsSums && this.#sum()])
  }

  async close(): Promise<void> {
    this.#stopping.abort()
    await this.#beginning
  }

  async #lend(files: LentFiles): Promise<void> {
    try {
      const { loadSendFile } = await import('./machine/send-file.ts')
      const send = await loadSendFile({ tell: why => this.#noSendFile(why), signal: this.#stopping.signal })
      if (send === null) return
      files.begin(send)
      this.#log.info('old records go to consumers by sendfile')
    } catch (error) {
      // An update may have taken the program's files away under it.
      this.#noSendFile((error as Error).message)
    }
  }

  async #sum(): Promise<void> {
    const { signal } = this.#stopping
    // Nobody has asked for it, so it is no warning.
    const tell = (why: string) => this.#log.info(`checksums are computed without the add-on, with more CPU: ${why}`)
    try {
      await sleep(sumsAfterMs, null, { signal })
      const { useFastSums } = await import('./machine/fast-sums.ts')
      if (await useFastSums({ tell, signal })) this.#log.info('checksums are computed by the add-on')
    } catch (error) {
      if (!signal.aborted) tell((error as Error).message)
    }
  }

  #noSendFile(why: string): void {
    this.#log.warn(`no sendfile for consumers, who get records as ever: ${why}`)
  }
}
