/** The text by which the broker remembers why a job failed: the error's message and the start of its stack. */

/** The broker keeps no more than this. */
const bytesMax = 2_048
/** A long message leaves the other half to the stack. */
const messageBytesMax = bytesMax / 2

/** Takes whatever a handler can throw, and never throws itself. Other fields are left out, as they may hold secrets. */
export function errorText(error: unknown): string {
  try {
    const { name, message, stack } = Object(error) as Partial<Error>
    if (typeof message !== 'string') return cut(String(error), bytesMax)
    const frames = typeof stack === 'string' ? framesOf(stack, message) : ''
    return cut(cut(name === undefined ? message : `${name}: ${message}`, messageBytesMax) + frames, bytesMax)
  } catch {
    return 'The error cannot be shown as text.'
  }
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
