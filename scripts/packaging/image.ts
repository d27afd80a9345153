// Builds the container image for one architecture without a container engine. The result is an OCI image layout in a tar
// file. It also has the `manifest.json` that `docker load` needs if Docker does not use the containerd image store.

import { $ } from 'bun'
import { join } from 'node:path'
import { description, license, version } from '../../package.json'
import {
  type LinuxArchitecture,
  type PackageInputs,
  RELEASE_DIR,
  REPRODUCIBLE_TAR_FLAGS,
  ROOT,
  SOURCE_DATE_EPOCH,
} from './release-layout.ts'

const DOCKER_DIR = join(ROOT, 'scripts/deploy/docker')
const DATA_VOLUME = './var/lib/naru'

interface BlobDescriptor {
  readonly mediaType: string
  readonly digest: string
  readonly size: number
}

const digestOf = (bytes: Uint8Array): string => `sha256:${new Bun.CryptoHasher('sha256').update(bytes).digest('hex')}`
const blobPath = ({ digest }: BlobDescriptor): string => `blobs/${digest.replace(':', '/')}`
const encodeJson = (value: unknown): Uint8Array => Buffer.from(JSON.stringify(value))

/** Converts the last stage of the Dockerfile to an image configuration. Throws if it has an unsupported instruction. */
async function readImageConfig(): Promise<{ User: string }> {
  const [, stage] = (await Bun.file(join(DOCKER_DIR, 'Dockerfile')).text()).split(
    'FROM scratch\nCOPY --from=build /rootfs /\n',
  )
  const config = { User: '', Env: [] as string[] }
  for (const line of stage.trim().split('\n')) {
    const [, instruction, value] = /^(\S+) (.*)$/.exec(line) ?? []
    if (instruction === 'USER') config.User = value
    else if (instruction === 'ENV') config.Env.push(value)
    else if (instruction === 'VOLUME') Object.assign(config, { Volumes: { [value]: {} } })
    else if (instruction === 'EXPOSE') Object.assign(config, { ExposedPorts: { [`${value}/tcp`]: {} } })
    else if (instruction === 'ENTRYPOINT') Object.assign(config, { Entrypoint: JSON.parse(value) as string[] })
    else if (instruction === 'CMD') Object.assign(config, { Cmd: JSON.parse(value) as string[] })
    else throw new Error(`The last stage of the Dockerfile has an unsupported line: ${line}`)
  }
  return config
}

/** Returns the image's only layer as a tar file. Root owns every file except the data volume, which `user` owns. */
async function buildLayer(
  { executable, staging }: PackageInputs,
  machine: string,
  user: string,
): Promise<Uint8Array<ArrayBuffer>> {
  const [root, layer] = [join(staging, 'rootfs'), join(staging, 'layer.tar')]
  const [uid, gid] = user.split(':')
  await $`${DOCKER_DIR}/root-filesystem.sh ${executable} ${machine} ${root}`
  await $`tar ${REPRODUCIBLE_TAR_FLAGS} --owner=0 --group=0 --exclude=${DATA_VOLUME} -cf ${layer} -C ${root} .`
  await $`tar ${REPRODUCIBLE_TAR_FLAGS} --owner=${uid} --group=${gid} -rf ${layer} -C ${root} ${DATA_VOLUME}`
  return Bun.file(layer).bytes()
}

export async function buildImage(inputs: PackageInputs, architecture: LinuxArchitecture): Promise<void> {
  const layout = join(inputs.staging, 'image')
  const addBlob = async (type: string, bytes: Uint8Array): Promise<BlobDescriptor> => {
    const blob = { mediaType: `application/vnd.oci.image.${type}`, digest: digestOf(bytes), size: bytes.length }
    await Bun.write(join(layout, blobPath(blob)), bytes)
    return blob
  }
  const settings = await readImageConfig()
  const files = await buildLayer(inputs, architecture.machine, settings.User)
  const platform = { architecture: architecture.name, os: 'linux' }
  const labels = Object.entries({ title: 'naru', description, version, licenses: license })
  const layer = await addBlob('layer.v1.tar+gzip', Bun.gzipSync(files))
  const config = await addBlob(
    'config.v1+json',
    encodeJson({
      ...platform,
      created: new Date(SOURCE_DATE_EPOCH * 1000).toISOString(),
      config: {
        ...settings,
        Labels: Object.fromEntries(labels.map(([name, value]) => [`org.opencontainers.image.${name}`, value])),
      },
      rootfs: { type: 'layers', diff_ids: [digestOf(files)] },
    }),
  )
  const manifest = await addBlob(
    'manifest.v1+json',
    encodeJson({ schemaVersion: 2, mediaType: 'application/vnd.oci.image.manifest.v1+json', config, layers: [layer] }),
  )
  const annotations = {
    'org.opencontainers.image.ref.name': version,
    'io.containerd.image.name': `docker.io/library/naru:${version}`,
  }
  for (const [name, content] of Object.entries({
    'oci-layout': { imageLayoutVersion: '1.0.0' },
    'index.json': { schemaVersion: 2, manifests: [{ ...manifest, platform, annotations }] },
    'manifest.json': [{ Config: blobPath(config), RepoTags: [`naru:${version}`], Layers: [blobPath(layer)] }],
  }))
    await Bun.write(join(layout, name), encodeJson(content))
  const output = join(RELEASE_DIR, `naru-${version}-${inputs.platform}.oci.tar`)
  await $`tar ${REPRODUCIBLE_TAR_FLAGS} --owner=0 --group=0 -cf ${output} blobs index.json manifest.json oci-layout`.cwd(
    layout,
  )
}
