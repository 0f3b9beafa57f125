/** The IP addresses of clients, and the subnets that an ACL can name (KIP-1276). */

/** The form in which the authorizer gets an IP address, which is Java's. Null if no client can have that address. */
export function clientAddressOf(text: string): string | null {
  const address = javaFormOf(text)
  return address === null || /^[0.:]+(%|$)/.test(address) ? null : address
}

/**
 * Parses a subnet such as `10.1.0.0/16` into the prefix that `bitsOf` gives each of its addresses. Null if the text is
 * no subnet. An IPv6 subnet contains no IPv4 client, unless it lies within the IPv4-mapped addresses.
 */
export function subnetOf(host: string): string | null {
  const [, base, length] = /^([^/%]+)\/(\d{1,3})$/.exec(host) ?? []
  const address = base === undefined ? null : javaFormOf(base)
  if (address === null) return null
  const isMapped = host.includes(':') && !address.includes(':')
  const bits = bitsOf(address)
  const count = Number(length) - (isMapped ? 96 : 0)
  return count >= 0 && count < bits.length ? bits.slice(0, 1 + count) : null
}

/** Whether the address of a subnet has a bit set beyond the prefix, as after a typing mistake in either. */
export function hasHostBits(host: string): boolean {
  const subnet = subnetOf(host)
  return subnet !== null && bitsOf(javaFormOf(host.replace(/\/.*/, '')) ?? '').includes('1', subnet.length)
}

/** One character for the family of an address in Java's form, and then one for each bit. Empty for any other text. */
export function bitsOf(address: string): string {
  const binary = (parts: string[], radix: number, width: number) =>
    parts.map(part => Number.parseInt(part, radix).toString(2).padStart(width, '0')).join('')
  if (ipv4.test(address)) return `4${binary(address.split('.'), 10, 8)}`
  const groups = address.replace(/%.*/, '').split(':')
  return groups.length === 8 ? `6${binary(groups, 16, 16)}` : ''
}

const ipv4 = /^(?:(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(?:\.(?!$)|$)){4}$/

function javaFormOf(text: string): string | null {
  if (ipv4.test(text)) return text
  const [, address, zone = ''] = /^([\da-f:.]+)(%[\w.-]+)?$/i.exec(text) ?? []
  const short = address && URL.parse(`http://[${address}]`)?.hostname.slice(1, -1)
  if (!short) return null
  const [head = [], tail = []] = short.split('::').map(part => part.split(':').filter(Boolean))
  const groups = [...head, ...Array<string>(8 - head.length - tail.length).fill('0'), ...tail]
  if (groups.slice(0, 6).join(':') !== '0:0:0:0:0:ffff') return groups.join(':') + zone
  const halves = groups.slice(6).map(group => Number.parseInt(group, 16))
  return halves.flatMap(half => [half >> 8, half & 255]).join('.')
}
