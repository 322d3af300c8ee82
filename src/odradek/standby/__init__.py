"""The decisions of a standby cluster: which snapshot of its primary is the consistent point, and the metadata records that follow."""
