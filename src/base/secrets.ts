/**
 * Keeps passwords out of error messages. The URL in such a message is usually one that does not parse, so nothing here
 * relies on a parser.
 */
const mask = '***'
const scheme = String.raw`[a-z][a-z\d+.-]{0,20}(?::/{1,3}|//)`
const secretName = String.raw`(?:password|passwd|pwd|secret|token|[?&][\w-]{0,30}(?:key|sig|signature))`

const leadingScheme = new RegExp(`^${scheme}`, 'i')
const secretSetting = new RegExp(String.raw`${secretName}\s?[=:]`, 'i')
const userInUrl = new RegExp(String.raw`\b(${scheme})\S*@`, 'gi')
const secretAssignment = new RegExp(String.raw`(${secretName}=)(?:"[^"]*"|\S*[^\s'])`, 'gi')

/** Masks a value for a message. A password may have any character, so this hides all that could be part of one. */
export function maskedValue(value: string): string {
  const at = value.lastIndexOf('@')
  const head = leadingScheme.exec(value)?.[0] ?? ''
  const hasUser = at >= 0 && (head !== '' || value.lastIndexOf(':', at) >= 0)
  const setting = secretSetting.exec(value)
  if (setting === null) return hasUser ? `${head}${mask}${value.slice(at)}` : value
  return hasUser ? head + mask : value.slice(0, setting.index + setting[0].length) + mask
}

/** Masks one item of a list for a message. It checks the whole list, because a password with a comma spans items. */
export function maskedItem(item: string, list: string): string {
  const masked = maskedValue(list)
  return masked === list ? item : masked
}

/** Masks the `given` values where a finished message quotes them, and whatever else looks like a secret. */
export function maskedMessage(message: string, given: readonly string[] = []): string {
  let text = message
  for (const value of given) {
    const masked = maskedValue(value)
    if (masked !== value) text = text.replaceAll(value, () => masked)
  }
  return text
    .replaceAll(/-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*-----|$)/gs, mask)
    .replaceAll(userInUrl, `$1${mask}@`)
    .replaceAll(secretAssignment, `$1${mask}`)
}
