"""Defines the kind "device". Run it again to deploy a change."""

import entropy_fabric as ef

ef.Client().define("device", ["python3", "device.py"], inputs=["device.py", "diagnose.py"])
