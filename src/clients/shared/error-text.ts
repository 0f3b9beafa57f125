/** The stored text of why a job or a record failed: its message, its causes' codes and the start of its stack. */

/** The broker keeps no more than this. */
const bytesMax = 2_048
/** A long message leaves the other half to the stack. */
const messageBytesMax = bytesMax / 2
const causesMax = 8

/** Takes whatever a handler can throw, and never throws itself. Other fields are left out, as they may hold secrets. */
export function errorText(error: unknown, hasStack = true): string {
  try {
    const { name, message, stack } = Object(error) as Partial<Error>
    if (typeof message !== 'string') return cut(String(error), bytesMax)
    const frames = hasStack && typeof stack === 'string' ? framesOf(stack, message) : ''
    const title = cut(name === undefined ? message : `${name}: ${message}`, messageBytesMax)
    return cut(title + causesOf(error) + frames, bytesMax)
  } catch {
    return 'The error cannot be shown as text.'
  }
}

/** `fetch` says only "fetch failed", and a failed connection to a name with several addresses has no message at all. */
export function causesOf(error: unknown): string {
  const chain = [error]
  for (const link of chain) {
    const { cause, errors } = Object(link) as Partial<AggregateError>
    const causes = [cause, ...(Array.isArray(errors) ? errors.slice(0, causesMax) : [])].filter(Boolean)
    chain.push(...causes.slice(0, causesMax + 1 - chain.length))
  }
  const isCode = (code: unknown) =>
    typeof code === 'number' || (typeof code === 'string' && /^[\w.-]{1,64}$/.test(code))
  const codes = new Set(
    chain
      .slice(1)
      .map(cause => Object(cause).code)
      .filter(isCode),
  )
  return codes.size === 0 ? '' : ` (caused by ${[...codes].join(', ')})`
}

/** A stack starts with the message, which may quote another stack. */
function framesOf(stack: string, message: string): string {
  const messageAt = stack.indexOf(message)
  const framesAt = stack.indexOf('\n    at ', messageAt < 0 ? 0 : messageAt + message.length)
  return framesAt < 0 ? '' : stack.slice(framesAt, framesAt + bytesMax)
}

/** Cuts between characters. The result is a copy, so it does not keep a large text in memory. */
function cut(text: string, bytes: number): string {
  const buffer = Buffer.allocUnsafe(bytes)
  return buffer.toString('utf8', 0, buffer.write(text.slice(0, bytes + 1)))
}
