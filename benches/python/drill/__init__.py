"""The parts of the disaster recovery drill, which standby.py runs."""
