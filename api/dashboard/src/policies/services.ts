/** Templates for the collections of services, whose fields are known. */
import type { Template } from './policies';

const folder = { bucket_id: 'photos', 'folders.0': '$auth.uid' };
const members = { $from: 'members', field: 'room', where: { user: '$auth.uid' } };

const TEMPLATES: Record<string, Template[]> = {
  _objects: [
    {
      name: 'own-folder',
      title: 'Per-user folder',
      description:
        'In one bucket, users can read and write files in the folder named after their user ID.',
      policies: [{ name: 'own folder', operation: 'all', roles: ['authenticated'], using: folder }],
    },
    {
      name: 'bucket-read',
      title: 'Read a bucket',
      description: 'Signed-in users can read all files in one bucket.',
      policies: [
        {
          name: 'read photos',
          operation: 'select',
          roles: ['authenticated'],
          using: { bucket_id: 'photos' },
        },
      ],
    },
  ],
  _messages: [
    {
      name: 'users',
      title: 'Signed-in users',
      description: 'Signed-in users can join and send to all private channels.',
      policies: [{ name: 'users', operation: 'all', roles: ['authenticated'], using: {} }],
    },
    {
      name: 'members',
      title: 'Room members',
      description:
        'Users can join and send if the members collection has a document with the room and their user ID.',
      policies: [
        {
          name: 'members',
          operation: 'all',
          roles: ['authenticated'],
          using: { topic: { $in: members } },
        },
      ],
    },
  ],
};

/** The templates of a service's collection; undefined for others. */
export const serviceTemplates = (collection: string): Template[] | undefined =>
  TEMPLATES[collection];
