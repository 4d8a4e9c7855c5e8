# The plays install no older version, and change no cluster that runs one.
codis_last_release: 0.6.0
