/** Form controls. Each takes a label and a value, and reports a new value through `onChange`. */
import { type ComponentChildren, createContext } from 'preact'
import { useContext, useId, useLayoutEffect, useMemo } from 'preact/hooks'
import type { ApiProblem } from '../core/api.ts'
import { sentence } from '../core/format.ts'
import { visible } from '../core/visible-text.ts'
import { Icon } from './icon.tsx'
import { classes } from './text.tsx'

interface FieldProps<Value> {
  readonly label: string
  readonly value: Value
  readonly onChange: (value: Value) => void
  readonly help?: ComponentChildren
  readonly error?: string | null | undefined
  /**
   * The API's errors that appear beside this field in a `FormDialog`: those that begin with this field of the request,
   * or whose message matches this pattern.
   */
  readonly about?: string | RegExp
  /** Shows the label only to screen readers, for example in a toolbar. */
  readonly hideLabel?: boolean
  readonly disabled?: boolean
}

interface Wiring {
  readonly id: string
  readonly disabled: boolean | undefined
  readonly 'aria-describedby': string | undefined
  readonly 'aria-invalid': true | undefined
}

function Field<Value>({ of, children }: { of: FieldProps<Value>; children: (wiring: Wiring) => ComponentChildren }) {
  const { label, help, hideLabel, disabled } = of
  const id = useId()
  const refusal = useRefusal(of, id)
  const error = of.error || refusal
  const note = error || help
  return (
    <div class="field">
      <label for={id} class={hideLabel ? 'sr-only' : undefined}>
        {label}
      </label>
      {children({
        id,
        disabled,
        'aria-describedby': note ? `${id}-note` : undefined,
        'aria-invalid': error ? true : undefined,
      })}
      {note && (
        <div
          id={`${id}-note`}
          role={refusal ? 'alert' : undefined}
          class={classes('field-note', !!error && 'toned tone-bad')}
        >
          {note}
        </div>
      )}
    </div>
  )
}

/** The error of the form's last submit. A field that shows it calls `onShown`. */
export const FormProblem = createContext({ problem: null as ApiProblem | null, onShown: (_: ApiProblem) => {} })

/** The form's error if it is about this field, until the user changes the value. The label replaces the API's name. */
function useRefusal<Value>({ about, label, value }: FieldProps<Value>, id: string): string | null {
  const { problem, onShown } = useContext(FormProblem)
  const pattern = typeof about === 'string' ? new RegExp(`^(?:\\w+\\[\\d+\\]\\.)?${about}(?= )`) : about
  const isOwn = problem !== null && problem.status !== 403 && pattern?.test(problem.message) === true
  const refused = useMemo(() => value, [problem])
  useLayoutEffect(() => {
    if (!isOwn) return
    onShown(problem)
    document.getElementById(id)?.focus()
  }, [problem])
  if (!isOwn || value !== refused) return null
  return visible(sentence(typeof about === 'string' ? problem.message.replace(pattern, label) : problem.message))
}

export interface InputProps extends FieldProps<string> {
  readonly type?: 'text' | 'password' | 'number' | 'datetime-local'
  readonly placeholder?: string | undefined
  readonly required?: boolean
  readonly autofocus?: boolean
  readonly autocomplete?: string
  readonly mono?: boolean
  readonly min?: number
  readonly max?: number
  readonly step?: number
  /** Values that the browser offers while the user types. */
  readonly suggestions?: readonly string[]
}

export function Input(props: InputProps) {
  const { value, onChange, type = 'text', autocomplete = 'off', mono, suggestions } = props
  const { placeholder, required, autofocus, min, max, step } = props
  return (
    <Field of={props}>
      {wiring => (
        <>
          <input
            {...wiring}
            value={value}
            placeholder={placeholder}
            required={required}
            autofocus={autofocus}
            autocomplete={autocomplete}
            min={min}
            max={max}
            step={step}
            // Preact's types want one literal type for each input.
            type={type as 'text'}
            class={classes('input', mono && 'mono')}
            list={suggestions && `${wiring.id}-list`}
            spellcheck={false}
            autocapitalize="off"
            onInput={event => onChange(event.currentTarget.value)}
          />
          {suggestions && (
            <datalist id={`${wiring.id}-list`}>
              {suggestions.map(one => (
                <option key={one} value={one} />
              ))}
            </datalist>
          )}
        </>
      )}
    </Field>
  )
}

export interface TextAreaProps extends FieldProps<string> {
  readonly rows?: number
  readonly placeholder?: string
  readonly autofocus?: boolean
}

export function TextArea(props: TextAreaProps) {
  const { value, onChange, rows = 5, placeholder, autofocus } = props
  return (
    <Field of={props}>
      {wiring => (
        <textarea
          {...wiring}
          value={value}
          rows={rows}
          placeholder={placeholder}
          autofocus={autofocus}
          class="input mono"
          spellcheck={false}
          onInput={event => onChange(event.currentTarget.value)}
        />
      )}
    </Field>
  )
}

export interface ChoiceProps<Value extends string> extends FieldProps<Value> {
  /** Values, or pairs of a value and its label. */
  readonly options: readonly (Value | readonly [Value, string])[]
}

const pairsOf = <Value extends string>({ options }: ChoiceProps<Value>) =>
  options.map(option => (typeof option === 'string' ? ([option, option] as const) : option))

export function Select<Value extends string>(props: ChoiceProps<Value>) {
  return (
    <Field of={props}>
      {wiring => (
        <select
          {...wiring}
          class="input"
          value={props.value}
          onChange={event => props.onChange(event.currentTarget.value as Value)}
        >
          {pairsOf(props).map(([value, label]) => (
            <option key={value} value={value}>
              {visible(label)}
            </option>
          ))}
        </select>
      )}
    </Field>
  )
}

/** A choice among a few short options, side by side. Only screen readers get the label. */
export function Segmented<Value extends string>(props: ChoiceProps<Value>) {
  const name = useId()
  return (
    <div class="segmented" role="radiogroup" aria-label={props.label}>
      {pairsOf(props).map(([value, label]) => (
        <label key={value}>
          <input
            type="radio"
            name={name}
            checked={value === props.value}
            disabled={props.disabled}
            onChange={() => props.onChange(value)}
          />
          {label}
        </label>
      ))}
    </div>
  )
}

export function Checkbox({ label, value, onChange, disabled, hideLabel }: FieldProps<boolean>) {
  return (
    <label class="checkbox">
      <input
        type="checkbox"
        checked={value}
        disabled={disabled}
        onChange={event => onChange(event.currentTarget.checked)}
      />
      <span class={hideLabel ? 'sr-only' : undefined}>{label}</span>
    </label>
  )
}

export interface SearchBoxProps extends Pick<FieldProps<string>, 'label' | 'value' | 'onChange'> {
  readonly placeholder?: string
  /** Called on Enter. */
  readonly onSubmit?: () => void
}

/** The `/` key focuses the first search box on the screen. */
export function SearchBox({ label, value, onChange, placeholder = label, onSubmit }: SearchBoxProps) {
  return (
    <div class="search-box">
      <Icon name="search" />
      <input
        type="search"
        class="input"
        aria-label={label}
        value={value}
        placeholder={placeholder}
        spellcheck={false}
        autocapitalize="off"
        onInput={event => onChange(event.currentTarget.value)}
        onKeyDown={event => event.key === 'Enter' && !event.isComposing && onSubmit?.()}
      />
      {value === '' && <kbd>/</kbd>}
    </div>
  )
}
