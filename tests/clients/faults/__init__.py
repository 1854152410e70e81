"""A cluster of real processes under faults, with stock clients. `scenarios.py` says what happens."""
