/** Modal dialogs. One is open for as long as it is rendered; the browser keeps the focus inside it. */
import type { ComponentChildren } from 'preact'
import { useId, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { useAction } from '../core/load.ts'
import { visible } from '../core/visible-text.ts'
import { Button } from './button.tsx'
import { Input } from './form.tsx'
import { ProblemNotice } from './state.tsx'
import { classes, Text } from './text.tsx'

export interface DialogProps {
  /** It may contain a user's text. */
  readonly title: string
  readonly onClose: () => void
  readonly wide?: boolean
  readonly children?: ComponentChildren
}

export function Dialog({ children, ...props }: DialogProps) {
  return (
    <Modal {...props}>
      <div class="dialog-body">{children}</div>
    </Modal>
  )
}

export interface FormDialogProps extends DialogProps {
  /** The text of the button, as "Create topic". */
  readonly action: string
  /** What it throws is shown in the dialog. Otherwise the dialog closes, unless this returns false. */
  readonly onSubmit: () => unknown
  readonly danger?: boolean
  readonly disabled?: boolean
}

/** A dialog that changes something. The screen's data is loaded again afterwards. */
export function FormDialog({ action, onSubmit, danger, disabled = false, children, ...props }: FormDialogProps) {
  const { run, isBusy, problem } = useAction()
  const submit = (event: Event) => {
    event.preventDefault()
    if (isBusy || disabled) return
    run(async () => {
      if ((await onSubmit()) !== false) props.onClose()
    })
  }
  // Enter in a field would destroy something before the user has seen the preview for the new value.
  const holdEnter = (event: KeyboardEvent) => {
    const isInField = event.target instanceof HTMLInputElement && event.target.closest('.confirmation') === null
    if (danger && event.key === 'Enter' && isInField) event.preventDefault()
  }
  return (
    <Modal {...props}>
      <form onSubmit={submit} onKeyDown={holdEnter}>
        <div class="dialog-body">{children}</div>
        <div class="dialog-foot">
          <ProblemNotice problem={problem} />
          <Button onClick={props.onClose}>Cancel</Button>
          <Button submit changes kind={danger ? 'danger' : 'primary'} busy={isBusy} disabled={disabled}>
            {action}
          </Button>
        </div>
      </form>
    </Modal>
  )
}

export interface ConfirmDialogProps extends Omit<FormDialogProps, 'danger'> {
  /** What the user must type first, for a loss that cannot be undone. */
  readonly typed?: string
}

/** Asks before something is destroyed. The children say what will be lost. */
export function ConfirmDialog({ typed, disabled = false, children, ...props }: ConfirmDialogProps) {
  const [text, setText] = useState('')
  // A name with control characters can be copied as it is shown.
  const isConfirmed = typed === undefined || [typed, visible(typed)].some(name => name.trim() === text.trim())
  return (
    <FormDialog {...props} danger disabled={disabled || !isConfirmed}>
      {children}
      {typed !== undefined && (
        <div class="confirmation">
          <Input label={`Type ${visible(typed)} to confirm`} value={text} onChange={setText} mono />
        </div>
      )}
    </FormDialog>
  )
}

function Modal({ title, onClose, wide, children }: DialogProps) {
  const id = useId()
  const element = useRef<HTMLDialogElement>(null)
  useLayoutEffect(() => {
    const dialog = element.current!
    const opener = document.activeElement as HTMLElement | null
    dialog.showModal()
    if (!dialog.querySelector('[autofocus]')) dialog.querySelector<HTMLElement>('.input:enabled')?.focus()
    return () => {
      dialog.close()
      opener?.focus()
    }
  }, [])
  return (
    <dialog ref={element} class={classes('dialog', wide && 'wide')} aria-labelledby={id} onClose={onClose}>
      <div class="dialog-head">
        <h2 id={id}>
          <Text value={title} max={300} />
        </h2>
        <Button kind="quiet" small icon="close" label="Close" onClick={onClose} />
      </div>
      {children}
    </dialog>
  )
}
