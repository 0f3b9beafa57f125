/** Modal dialogs. A dialog is open for as long as it is rendered, and the browser keeps the focus inside it. */
import type { ComponentChildren } from 'preact'
import { useId, useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { ApiProblem } from '../core/api.ts'
import { useAction } from '../core/load.ts'
import { visible } from '../core/visible-text.ts'
import { Button } from './button.tsx'
import { FormProblem, Input } from './form.tsx'
import { ProblemNotice } from './state.tsx'
import { classes, Text } from './text.tsx'

export interface DialogProps {
  /** May contain user-supplied text. */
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
  /** The text of the submit button, such as "Create topic". */
  readonly action: string
  /**
   * Called on submit. If it throws, the dialog shows the error. Otherwise the dialog closes, unless the callback
   * returns false.
   */
  readonly onSubmit: () => unknown
  /** The text of the button that closes the dialog, where "Cancel" would be ambiguous. */
  readonly dismissal?: string
  readonly danger?: boolean
  /** Enter in a field does not submit, because an incomplete form would be valid. */
  readonly holdsEnter?: boolean
  readonly disabled?: boolean
}

/** A dialog that submits a change. The screen's data is reloaded afterwards. */
export function FormDialog(given: FormDialogProps) {
  const {
    action,
    dismissal = 'Cancel',
    onSubmit,
    danger,
    holdsEnter = danger,
    disabled = false,
    children,
    ...props
  } = given
  const { run, isBusy, problem } = useAction()
  const [shownAtField, onShown] = useState<ApiProblem | null>(null)
  const submit = (event: Event) => {
    event.preventDefault()
    if (isBusy || disabled) return
    run(async () => {
      if ((await onSubmit()) !== false) props.onClose()
    })
  }
  // In a destructive dialog, Enter in a field must not submit, because the user has not yet seen the preview for the
  // new value.
  const holdEnter = (event: KeyboardEvent) => {
    const isInField = event.target instanceof HTMLInputElement && event.target.closest('.confirmation') === null
    if (holdsEnter && event.key === 'Enter' && isInField) event.preventDefault()
  }
  return (
    <Modal {...props}>
      <form onSubmit={submit} onKeyDown={holdEnter}>
        <div class="dialog-body">
          <FormProblem.Provider value={{ problem, onShown }}>{children}</FormProblem.Provider>
        </div>
        <div class="dialog-foot">
          <ProblemNotice problem={problem === shownAtField ? null : problem} />
          <Button onClick={props.onClose}>{dismissal}</Button>
          <Button submit changes kind={danger ? 'danger' : 'primary'} busy={isBusy} disabled={disabled}>
            {action}
          </Button>
        </div>
      </form>
    </Modal>
  )
}

export interface ConfirmDialogProps extends Omit<FormDialogProps, 'danger'> {
  /** Text that the user must type to confirm an irreversible change. */
  readonly typed?: string
}

/** Asks for confirmation of a destructive change. The children describe what will be lost. */
export function ConfirmDialog({ typed, disabled = false, children, ...props }: ConfirmDialogProps) {
  const [text, setText] = useState('')
  // If the name to confirm has control characters, the user may also type its displayed form, in which they are visible
  // symbols.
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
