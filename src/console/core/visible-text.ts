/**
 * Finds the characters in user-supplied text that would be invisible, or would change how adjacent characters are
 * shown.
 */

export type Piece = string | { readonly mark: string; readonly codePoint: string }

/** Control characters, format characters (including direction marks), line separators and unpaired surrogates. */
const hidden = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{Cs}]/gu
/**
 * Matches a zero-width joiner between two non-ASCII characters. Emoji and several scripts need those, so they are not
 * marked. Next to an ASCII character, a joiner would only make different names look equal.
 */
const neededJoiner = /^\P{ASCII}[\u200c\u200d]\P{ASCII}$/u

const names: Readonly<Record<string, string>> = {
  '\0': 'NUL',
  '\t': '\\t',
  '\n': '\\n',
  '\r': '\\r',
  '\x1b': 'ESC',
  '\x7f': 'DEL',
  '\u061c': 'ALM',
  '\u200b': 'ZWSP',
  '\u200e': 'LRM',
  '\u200f': 'RLM',
  '\u202a': 'LRE',
  '\u202b': 'RLE',
  '\u202c': 'PDF',
  '\u202d': 'LRO',
  '\u202e': 'RLO',
  '\u2066': 'LRI',
  '\u2067': 'RLI',
  '\u2068': 'FSI',
  '\u2069': 'PDI',
  '\ufeff': 'BOM',
}

/**
 * Splits text into plain pieces and marks for invisible characters. With `multiline`, line feeds and tabs stay as they
 * are.
 */
export function piecesOf(text: string, multiline = false): Piece[] {
  const pieces: Piece[] = []
  let from = 0
  for (const { 0: character, index } of text.matchAll(hidden)) {
    if (multiline && (character === '\n' || character === '\t')) continue
    if (neededJoiner.test(text.slice(Math.max(index - 1, 0), index + 2))) continue
    if (index > from) pieces.push(text.slice(from, index))
    const codePoint = `U+${character.codePointAt(0)!.toString(16).toUpperCase().padStart(4, '0')}`
    pieces.push({ mark: names[character] ?? codePoint, codePoint })
    from = index + character.length
  }
  if (from < text.length) pieces.push(text.slice(from))
  return pieces
}

/** Replaces hidden characters with visible marks, for places that take only a string: titles, labels and options. */
export function visible(text: string): string {
  return piecesOf(text)
    .map(piece => (typeof piece === 'string' ? piece : `‹${piece.mark}›`))
    .join('')
}
