/** Produces one record, or the records of a file. */
import { useState } from 'preact/hooks'
import { Button } from '../ui/button.tsx'
import { FormDialog } from '../ui/dialog.tsx'
import { Checkbox, Input, Segmented, TextArea } from '../ui/form.tsx'
import { toast } from '../ui/toast.tsx'
import { useEncoding } from './encoding.tsx'
import { type Destination, useImport } from './import.tsx'
import { isJson } from './json.ts'
import { check, type Encoding, send } from './sending.ts'

const sources = [
  ['one', 'One record'],
  ['file', 'A file'],
] as const

export function ProduceDialog({ topic, onClose }: { readonly topic: string; readonly onClose: () => void }) {
  const [source, setSource] = useState<'one' | 'file'>('one')
  const [partition, setPartition] = useState('')
  const { encoding, fields: encodingFields } = useEncoding(topic)
  const partitionField = (
    <Input
      label="Partition"
      type="number"
      min={0}
      placeholder="By key"
      about={/ has no partition /}
      value={partition}
      onChange={setPartition}
    />
  )
  const chosen = partition === '' ? undefined : Number(partition)
  const destination = { topic, partition: chosen, partitionField, encoding, encodingFields }
  const forms = { one: useOneRecord(destination), file: useImport(destination) }
  const { fields, ...form } = forms[source]
  return (
    <FormDialog title={`Produce to ${topic}`} onClose={onClose} holdsEnter {...form}>
      <Segmented label="What to produce" options={sources} value={source} onChange={setSource} />
      {fields}
    </FormDialog>
  )
}

function useOneRecord({ topic, partition, partitionField, encoding, encodingFields }: Destination) {
  const [key, setKey] = useState('')
  const [value, setValue] = useState('')
  const [isTombstone, setTombstone] = useState(false)
  const [headers, setHeaders] = useState<readonly (readonly [string, string])[]>([])
  const onSubmit = async () => {
    const record = {
      line: 1,
      key: key === '' ? null : key,
      value: isTombstone ? null : value,
      headers: headers.filter(([name, text]) => name !== '' || text !== ''),
      partition,
    }
    const checked = await check(topic, [record], encoding as Encoding)
    const { records } = await send(topic, checked.records)
    const [place] = records
    toast(`Produced to partition ${place?.partition}, offset ${place?.offset}`)
  }
  const isBrokenJson = !isTombstone && encoding?.subject === undefined && /^\s*[[{]/.test(value) && !isJson(value)
  const fields = (
    <>
      <div class="fields">
        <Input label="Key" mono placeholder="None" about={/ needs a key/} value={key} onChange={setKey} />
        {partitionField}
      </div>
      <TextArea
        label="Value"
        rows={7}
        about={/ does not fit the schema| exceeds /}
        autofocus
        value={isTombstone ? '' : value}
        onChange={setValue}
        disabled={isTombstone}
        help={isBrokenJson && 'This is not valid JSON. It is sent as it is.'}
      />
      {encodingFields}
      {headers.map(([name, text], index) => (
        <div key={index} class="produce-header">
          <Input
            label={`Name of header ${index + 1}`}
            placeholder="Name"
            hideLabel
            mono
            value={name}
            onChange={next => setHeaders(headers.with(index, [next, text]))}
          />
          <Input
            label={`Value of header ${index + 1}`}
            placeholder="Value"
            hideLabel
            mono
            value={text}
            onChange={next => setHeaders(headers.with(index, [name, next]))}
          />
          <Button
            kind="quiet"
            icon="close"
            label={`Remove header ${index + 1}`}
            onClick={() => setHeaders(headers.toSpliced(index, 1))}
          />
        </div>
      ))}
      <div class="row">
        <Button small icon="plus" onClick={() => setHeaders([...headers, ['', '']])}>
          Add header
        </Button>
        <span class="push" />
        <Checkbox label="Tombstone (null value)" value={isTombstone} onChange={setTombstone} />
      </div>
    </>
  )
  return { fields, action: 'Produce', onSubmit, disabled: encoding === null }
}
