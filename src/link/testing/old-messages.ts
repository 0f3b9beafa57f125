/**
 * Messages of formats 0 and 1 in each codec, with gaps, as kafka-clients 3.6.2 builds them. Each row has the bytes in
 * base64, and the offset, timestamp, key and value of each record as that library reads them.
 */
export const oldMessages = [
  ['AAAAAAAAAA4AAAAVkjwz+gAAAAAAA2sxNAAAAARub25l', '14 -1 k14=none'],
  [
    'AAAAAAAAABgAAABJVM81GAAB/////wAAADsfiwgAAAAAAAD/Y2AAA1EgFmRm8uMF85izjQz/AwFEjkECpMCm6MoRmKQJkGJJr8osAABmrbbAPgAAAA==',
    '21 -1 k21=null',
    '24 -1 k24=gzip',
  ],
  [
    'AAAAAAAAACIAAABbTAHbiwAC/////wAAAE2CU05BUFBZAAAAAAEAAAABAAAAOUAAAAkBIB8AAAARyF6dqAUPHANrMzH/////BQ0oAAAiAAAAF62+ngIFEDQDazM0AAAABnNuYXBweQ==',
    '31 -1 k31=null',
    '34 -1 k34=snappy',
  ],
  [
    'AAAAAAAAACwAAABTobgMIQAD/////wAAAEUEIk0YYEAaNgAAABIAAQCRKQAAABHVW60QDwCBA2s0Mf////8NALAAACwAAAAUiRjm6Q0AwAADazQ0AAAAA2x6NAAAAAA=',
    '41 -1 k41=null',
    '44 -1 k44=lz4',
  ],
  ['AAAAAAAAADYAAAAdq9ETRgEAAAAAAAAABB4AAAADazU0AAAABG5vbmU=', '54 1054 k54=none'],
  [
    'AAAAAAAAAEAAAABf8OtWLAEBF5ec/j2FzRX/////AAAASR+LCAAAAAAAAP9jYAADRiCW5BQ69YkRwmdgUQUSzNlmhv+BACYGxLLTbofNY2QQnz7nn23rWVGIIhOQZHpVZgEA6sv85k4AAAA=',
    '61 1061 k61=null',
    '64 1700000000123456789 k64=gzip',
  ],
  [
    'AAAAAAAAAEoAAABoLYwVWwEKAAAAAAAAE4j/////AAAAUoJTTkFQUFkAAAAAAQAAAAEAAAA+UAAACQEoAQAAABlwuNqRAQgJETATiAAAAANrNzH/////CRMoAAQAAAAfXEH9cgE6JQAoNAAAAAZzbmFwcHk=',
    '71 5000 k71=null',
    '74 5000 k74=snappy',
  ],
  [
    'AAAAAAAAAFQAAABkBx6BPwEDAAAAAAAABDz/////AAAATgQiTRhgQII/AAAAEgABAJABAAAAGToKC/8JAAACANAEOQAAAANrODH/////EQDFAAAABAAAABz8ELUdJQASPCUAgDQAAAADbHo0AAAAAA==',
    '81 1081 k81=null',
    '84 1084 k84=lz4',
  ],
] as const
