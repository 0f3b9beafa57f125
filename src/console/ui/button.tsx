/** Buttons, and code blocks with a copy button. */
import type { ComponentChildren } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import type { IconName } from '../core/icons.ts'
import { useSession } from '../core/session.ts'
import { Icon } from './icon.tsx'
import { classes, Text } from './text.tsx'

export interface ButtonProps {
  readonly children?: ComponentChildren
  readonly kind?: 'plain' | 'primary' | 'danger' | 'quiet'
  readonly icon?: IconName
  /** The accessible name of an icon-only button, or a fuller name than the button's text. */
  readonly label?: string
  readonly small?: boolean
  /**
   * True if the button changes something in the cluster. In a read-only console it is disabled, and its tooltip gives
   * the reason.
   */
  readonly changes?: boolean
  /** The permission that the user lacks, such as "Read on the group". It disables the button, and is in its tooltip. */
  readonly needs?: string | false
  readonly disabled?: boolean
  readonly busy?: boolean
  /** The state of a toggle button. */
  readonly pressed?: boolean
  readonly submit?: boolean
  readonly onClick?: (event: MouseEvent) => void
}

export function Button(props: ButtonProps) {
  const {
    children,
    kind = 'plain',
    icon,
    label,
    small,
    changes,
    needs,
    disabled,
    busy,
    pressed,
    submit,
    onClick,
  } = props
  const { readOnlyReason } = useSession()
  const refusal = (changes ? readOnlyReason : null) ?? (needs ? `You need ${needs}.` : null)
  return (
    <button
      type={submit ? 'submit' : 'button'}
      class={classes('button', kind, small && 'small', children === undefined && 'square')}
      disabled={disabled || refusal !== null}
      // Use `aria-disabled` while busy, because a really disabled button would lose the focus.
      aria-disabled={busy || undefined}
      aria-label={label}
      aria-pressed={pressed}
      title={refusal ?? label}
      onClick={event => (busy ? event.preventDefault() : onClick?.(event))}
    >
      {busy ? <span class="spinner" /> : icon && <Icon name={icon} />}
      {children}
    </button>
  )
}

export interface CopyButtonProps {
  readonly text: string | (() => string)
  readonly label?: string
  readonly children?: ComponentChildren
}

export function CopyButton({ text, label = 'Copy', children }: CopyButtonProps) {
  const [outcome, setOutcome] = useState<'Copied' | 'Could not copy' | null>(null)
  useEffect(() => {
    if (outcome === null) return
    const timer = setTimeout(() => setOutcome(null), 1_500)
    return () => clearTimeout(timer)
  }, [outcome])
  const onClick = async () =>
    setOutcome((await copy(typeof text === 'string' ? text : text())) ? 'Copied' : 'Could not copy')
  const icon = outcome === null ? 'copy' : outcome === 'Copied' ? 'check' : 'bad'
  return (
    <>
      <Button kind="quiet" small icon={icon} onClick={onClick} {...(children === undefined && { label })}>
        {children}
      </Button>
      <span class="sr-only" aria-live="polite">
        {outcome}
      </span>
    </>
  )
}

/** Falls back to `execCommand`, because browsers offer `navigator.clipboard` only over TLS and on localhost. */
async function copy(text: string): Promise<boolean> {
  try {
    await navigator.clipboard.writeText(text)
    return true
  } catch {
    const fill = (event: ClipboardEvent) => {
      event.clipboardData?.setData('text/plain', text)
      event.preventDefault()
    }
    document.addEventListener('copy', fill)
    const isCopied = document.execCommand('copy')
    document.removeEventListener('copy', fill)
    return isCopied
  }
}

/** A command or a piece of code, with a button that copies it. */
export function CodeBlock({ code, label = 'Copy' }: { readonly code: string; readonly label?: string }) {
  return (
    <div class="code-block">
      <Text value={code} mono multiline />
      <CopyButton text={code} label={label} />
    </div>
  )
}
