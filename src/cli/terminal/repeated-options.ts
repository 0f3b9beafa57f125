/**
 * No repeated option drops a value silently. One whose parser comes from `collect` keeps all. Any other keeps the last
 * with a warning, and not with an error, because scripts override the flags of a wrapper in this way.
 */
import type { Command, Option } from 'commander'
import { isCollecting } from './values.ts'

/** Call it when the command has all its options. A warning has no value, which could be a secret. */
export function warnOfDroppedValues(command: Command, warn: (text: string) => void): void {
  const given = new Map<string, string | null>()
  for (const option of command.options) {
    // An alias has the attribute of an earlier option.
    const original = command.options.find(one => one.attributeName() === option.attributeName()) as Option
    command.on(`option:${option.name()}`, (text: string | null = null) => {
      const setting = settingOf(original, text ?? '')
      if (setting === null) return
      if (given.has(setting) && given.get(setting) !== text)
        warn(`${setting} is repeated, and only its last value is used`)
      given.set(setting, text)
    })
  }
}

/** Names what the value replaces, or returns null if it is only added. */
function settingOf({ long, flags, parseArg }: Option, text: string): string | null {
  if (!isCollecting(parseArg)) return long ?? flags
  // A config has one value, but a record may have several headers of one name.
  return flags.endsWith('<NAME=VALUE>') && long !== '--header' ? `${long} ${text.split('=', 1)[0]?.trim()}` : null
}
