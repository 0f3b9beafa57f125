/**
 * The form fields that choose an offset in each partition's log, for deleting records (a trim) or resetting a group's
 * offsets.
 */
import { useState } from 'preact/hooks'
import type { Target } from '../../services/gateway/admin/types.ts'
import type { Query } from '../core/router.ts'
import { Input, Segmented } from './form.tsx'

type Kind = Target['to']

/**
 * Returns the form fields, and the API query parameters for the chosen offsets. `query` is null while the input is
 * incomplete.
 */
export function useTarget(label: string, options: readonly (readonly [Kind, string])[], takesPartitions: boolean) {
  const [to, setTo] = useState(options[0]?.[0] as Kind)
  const [time, setTime] = useState('')
  const [offset, setOffset] = useState('')
  const [shift, setShift] = useState('')
  const [listed, setListed] = useState('')
  const value = { earliest: null, latest: null, time: String(new Date(time).getTime()), offset, shift }[to]
  const partitions = takesPartitions ? listed.split(/[\s,]+/).filter(one => one !== '') : []
  const isListWrong = partitions.some(one => !/^\d+$/.test(one))
  const isComplete = !isListWrong && (value === null || /^-?\d+$/.test(value))
  const query: Query | null = isComplete ? { to, value, partitions: partitions.join(',') } : null
  const choice = <Segmented label={label} options={options} value={to} onChange={setTo} />
  const fields = (
    <>
      {to === 'time' && (
        <Input
          label={`Time in ${Intl.DateTimeFormat().resolvedOptions().timeZone}`}
          type="datetime-local"
          step={1}
          value={time}
          onChange={setTime}
        />
      )}
      {to === 'offset' && <Input label="Offset" type="number" min={0} value={offset} onChange={setOffset} />}
      {to === 'shift' && (
        <Input label="Number of records" type="number" placeholder="-100 goes back" value={shift} onChange={setShift} />
      )}
      {takesPartitions && (
        <Input
          label="Partitions"
          placeholder="All"
          value={listed}
          onChange={setListed}
          error={isListWrong ? 'Write numbers, separated by commas.' : null}
        />
      )}
    </>
  )
  return { query, choice, fields }
}
