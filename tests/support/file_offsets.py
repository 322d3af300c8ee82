"""The offset that the file source stores at the end of a file."""

from zlib import crc32


def end_offset(path):
    data, status = path.read_bytes(), path.stat()
    checksums = {"head": crc32(data[:4096]), "tail": crc32(data[-256:])}
    return {"position": len(data), **checksums, "inode": str(status.st_ino), "modified_us": status.st_mtime_ns // 1_000}
