/** The buttons and dialogs that choose fields of the value as columns and filters, and the filters in effect. */
import { useState } from 'preact/hooks'
import type { PageRecord } from '../../services/gateway/browse/types.ts'
import { apiPath } from '../core/api.ts'
import { useApi } from '../core/load.ts'
import { setQuery, usePlace } from '../core/router.ts'
import { visible } from '../core/visible-text.ts'
import { Button } from '../ui/button.tsx'
import { Dialog } from '../ui/dialog.tsx'
import { Checkbox, Input, Select } from '../ui/form.tsx'
import { Text } from '../ui/text.tsx'
import { decodedOf } from './bytes.ts'
import { setSearch } from './controls.tsx'
import {
  conditionOf,
  conditionsIn,
  defaultColumnsOf,
  describeCondition,
  isField,
  labelOf,
  operators,
  pathsIn,
} from './fields.ts'
import type { Filter } from './filter.ts'

const columnsMax = 12

interface FieldsProps {
  readonly filter: Filter
  readonly records: readonly PageRecord[]
}

export function FieldControls({ filter, records }: FieldsProps) {
  const conditions = conditionsIn(usePlace().query.get('where'))
  const [dialog, setDialog] = useState<'columns' | 'filter' | null>(null)
  const isUsed = filter.columns.length + conditions.length > 0 || dialog !== null
  if (!isUsed && !records.some(record => jsonOf(record) !== null)) return null
  const setConditions = (next: readonly string[]) => setSearch({ where: next.join('\n') })
  const shared = { filter, records, onClose: () => setDialog(null) }
  return (
    <div class="toolbar records-fields">
      <Button small icon="braces" onClick={() => setDialog('columns')}>
        Columns
      </Button>
      <Button small icon="plus" onClick={() => setDialog('filter')}>
        Filter by field
      </Button>
      {conditions.map(condition => (
        <span key={condition} class="records-condition">
          <Text value={describeCondition(filter.topic, condition)} clip max={200} />
          <Button
            small
            kind="quiet"
            icon="close"
            label={`Remove the filter ${visible(describeCondition(filter.topic, condition))}`}
            onClick={() => setConditions(conditions.filter(one => one !== condition))}
          />
        </span>
      ))}
      {dialog === 'columns' && <ColumnsDialog {...shared} />}
      {dialog === 'filter' && <FilterDialog {...shared} onAdd={one => setConditions([...conditions, one])} />}
    </div>
  )
}

type DialogProps = FieldsProps & { readonly onClose: () => void }

function jsonOf({ value }: PageRecord): { readonly text: string; readonly cut: boolean } | null {
  const decoded = value && decodedOf(value)
  if (decoded) return { text: decoded.json, cut: decoded.cut }
  return value !== null && 'text' in value && /^\s*[[{]/.test(value.text) ? value : null
}

/** The fields to offer. The list has only the beginning of a long value, so one such record is loaded in full. */
function useFields(props: FieldsProps): string[] {
  const [{ filter, records }] = useState(props)
  const long = records.find(record => jsonOf(record)?.cut)
  const path = long && apiPath(['topics', filter.topic, 'partitions', long.partition, 'records', long.offset])
  const whole = useApi<PageRecord>(path ?? null).data
  const values = [...records, ...(whole ? [whole] : [])].flatMap(record => jsonOf(record)?.text ?? [])
  return [...new Set([...defaultColumnsOf(filter.topic), ...filter.columns, ...pathsIn(values)])]
}

function ColumnsDialog({ onClose, ...props }: DialogProps) {
  const { topic, columns: before } = props.filter
  const [columns, setColumns] = useState(before)
  const [typed, setTyped] = useState('')
  const fields = useFields(props)
  const isValid = typed === '' || isField(typed)
  const apply = (event: Event) => {
    event.preventDefault()
    // An empty parameter would be left out, which means the topic's default columns.
    const none = defaultColumnsOf(topic).length > 0 && ','
    setQuery({ columns: [...columns, typed.trim()].filter(Boolean).join() || none })
    onClose()
  }
  return (
    <Dialog title="Columns" onClose={onClose}>
      <form class="stack" onSubmit={apply}>
        <div class="records-field-list">
          {fields.map(field => (
            <Checkbox
              key={field}
              label={visible(labelOf(topic, field))}
              value={columns.includes(field)}
              disabled={columns.length >= columnsMax && !columns.includes(field)}
              onChange={on => setColumns(on ? [...columns, field] : columns.filter(one => one !== field))}
            />
          ))}
        </div>
        <Input
          label="Another field"
          mono
          value={typed}
          onChange={setTyped}
          help="A path such as items.0.sku. Without columns, the list shows the value."
          error={isValid ? null : notAField}
        />
        <Actions action="Show columns" disabled={!isValid} onClose={onClose} />
      </form>
    </Dialog>
  )
}

const notAField = 'A path cannot contain , = ~ > or <.'

function FilterDialog({ onClose, onAdd, ...props }: DialogProps & { readonly onAdd: (condition: string) => void }) {
  const { topic } = props.filter
  const fields = useFields(props)
  const [typed, setTyped] = useState('')
  const [operator, setOperator] = useState<(typeof operators)[number][0]>('=')
  const [operand, setOperand] = useState('')
  const field = fields.find(one => labelOf(topic, one) === typed) ?? typed.trim()
  const apply = (event: Event) => {
    event.preventDefault()
    // Enter in the first field only accepts a suggestion. A filter for an empty text would find nothing.
    const [first, last] = (event.currentTarget as HTMLFormElement).querySelectorAll('input')
    if (operand === '' && document.activeElement === first) return last?.focus()
    onAdd(conditionOf(field, operator, operand))
    onClose()
  }
  return (
    <Dialog title="Filter by field" onClose={onClose}>
      <form class="stack" onSubmit={apply}>
        <Input
          label="Field"
          mono
          autofocus
          suggestions={fields.map(one => labelOf(topic, one))}
          value={typed}
          onChange={setTyped}
          error={field === '' || isField(field) ? null : notAField}
        />
        <Select<typeof operator> label="Condition" options={operators} value={operator} onChange={setOperator} />
        <Input label="Text or number" mono value={operand} onChange={setOperand} />
        <Actions action="Add filter" disabled={!isField(field)} onClose={onClose} />
      </form>
    </Dialog>
  )
}

function Actions({ action, disabled, onClose }: { action: string; disabled: boolean; onClose: () => void }) {
  return (
    <div class="row">
      <span class="push" />
      <Button onClick={onClose}>Cancel</Button>
      <Button submit kind="primary" disabled={disabled}>
        {action}
      </Button>
    </div>
  )
}
