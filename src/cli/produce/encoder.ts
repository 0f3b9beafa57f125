/** Encodes JSON values with the latest schema of a subject, in a process with limits, as Confluent's serializers would. */
import { exitCodes } from '../../base/errors.ts'
import type { KnownSchema } from '../../io/schemas.ts'
import { nodeClock } from '../../platform/clock.ts'
import { SchemaProcess } from '../../platform/compute/schema-process.ts'
import type { Address } from '../../platform/sockets/address.ts'
import { askRegistry } from '../client/registry.ts'
import { CliError } from '../terminal/failure.ts'
import { printable } from '../terminal/output.ts'

export class ValueEncoder implements AsyncDisposable {
  readonly #parsers = new SchemaProcess(nodeClock)
  readonly #source: KnownSchema
  readonly #message: string | undefined

  private constructor(source: KnownSchema, message: string | undefined) {
    this.#source = source
    this.#message = message
  }

  static async open(
    addresses: readonly Address[],
    subject: string,
    message: string | undefined,
  ): Promise<ValueEncoder> {
    const latest = { subject, version: 'latest' }
    const { id } = await askRegistry<{ id: number }>(addresses, 'GET /subjects/:subject/versions/:version', latest)
    const source = await askRegistry<KnownSchema>(addresses, 'source', { id })
    if (message !== undefined && source.type !== 'PROTOBUF')
      throw new CliError(
        exitCodes.usage,
        `--message is for Protobuf, and the schema of ${printable(subject)} is ${source.type}`,
      )
    return new ValueEncoder({ ...source, id }, message)
  }

  async encode(values: readonly (Buffer | null)[]): Promise<{ encoded: (Buffer | null)[]; problem: string | null }> {
    const { encoded, problem } = await this.#parsers.encode('', this.#source, this.#message, values)
    return { encoded, problem: problem && printable(problem) }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#parsers.close()
  }
}
