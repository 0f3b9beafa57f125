/**
 * Merges the shards' ready lines into one for the machine. Each listener appears once, with the addresses of all
 * shards.
 */
export function readyLineOf(lines: readonly string[], dataDir: string): string {
  const doors = new Map<string, string[]>()
  for (const line of lines) {
    const [, told = ''] = /^tidelog ready (.*?) data=/.exec(line) ?? []
    for (const door of told.split(' ')) {
      const [name = '', address = ''] = door.split('=')
      doors.set(name, [...(doors.get(name) ?? []), address])
    }
  }
  const texts = [...doors].map(([name, addresses]) => `${name}=${addresses.join(',')}`)
  return `tidelog ready ${texts.join(' ')} data=${dataDir}`
}
