/** The server's errors name the flags of `tidelog start`. An embedded broker has options in their place. */
import { TidelogError } from '../base/errors.ts'

/** The first phrase that matches a flag wins. Flags without an option, such as those for a repair, stay. */
const phrases: readonly (readonly [RegExp, string])[] = [
  [/--http-port PORT/g, 'the option http'],
  [/--(text|http)-port( above \d+)?/g, 'port$2 for the option $1'],
  [/--(port|oneAddress)\b( above \d+)?/g, 'port$2 for the option $1'],
  [/--data-dir DIR/g, 'the option storage'],
  [/--data-dir( on the command line)?/g, 'storage.dir'],
  [/--node-id/g, 'the config node.id'],
  [/--journal-store/g, 'journalStore'],
  [/with --store\b/g, 'with the option stateless: true'],
]

export const withOptionNames = (message: string): string =>
  phrases.reduce((text, [flag, option]) => text.replace(flag, option), message)

/** Rethrows the error of a failed start. */
export function throwWithOptionNames(error: unknown): never {
  if (!(error instanceof TidelogError)) throw error
  const message = withOptionNames(error.message)
  throw message === error.message ? error : new TidelogError(error.code, message, error.cause)
}
