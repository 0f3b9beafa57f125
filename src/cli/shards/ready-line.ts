/**
 * Merges the `tidelog ready` lines that the shard processes print into one for the machine. Each listener appears once,
 * with the addresses of all shards.
 */
export function readyLineOf(lines: readonly string[], dataDir: string): string {
  const listeners = new Map<string, string[]>()
  for (const line of lines) {
    const [, told = ''] = /^tidelog ready (.*?) data=/.exec(line) ?? []
    for (const listener of told.split(' ')) {
      const [name = '', address = ''] = listener.split('=')
      listeners.set(name, [...(listeners.get(name) ?? []), address])
    }
  }
  const texts = [...listeners].map(([name, addresses]) => `${name}=${addresses.join(',')}`)
  return `tidelog ready ${texts.join(' ')} data=${dataDir}`
}
