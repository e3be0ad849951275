// The exports that make entries in an open directory. Each is one system call that Node lacks.
#ifndef OSTRAKA_IO_ENTRY_EXPORTS_H
#define OSTRAKA_IO_ENTRY_EXPORTS_H

#include "exports/arguments.h"
#include "exports/environment.h"

namespace ostraka {

napi_value openEntry(const Arguments& args, Environment&);
napi_value makeEntry(const Arguments& args, Environment&);
napi_value linkEntry(const Arguments& args, Environment&);
napi_value moveEntry(const Arguments& args, Environment&);
napi_value removeEntry(const Arguments& args, Environment&);
napi_value entryMode(const Arguments& args, Environment&);
napi_value setEntryOwner(const Arguments& args, Environment&);
napi_value setEntryMode(const Arguments& args, Environment&);
napi_value setEntryTimes(const Arguments& args, Environment&);
napi_value setEntryXattr(const Arguments& args, Environment&);
napi_value lockDescriptor(const Arguments& args, Environment&);
napi_value syncFileSystem(const Arguments& args, Environment&);

}  // namespace ostraka

#endif
