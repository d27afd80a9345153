// Runs the Python client in the host that differs most from plain Python. `scripts/nightly python_hosts` runs all hosts.

import { PYTHON } from '../support/python.ts'
import { testRequiring } from '../support/requirements.ts'
import { checkHost, HOSTS } from './hosts/hosts.ts'

testRequiring('python venv')('the Python client works in Django under gunicorn with gevent', () =>
  checkHost(PYTHON, HOSTS['Django under gunicorn with gevent']),
)
